"""Write videos: writer.py is the entry; it plans the output, encodes segments and joins them with the other tracks."""
