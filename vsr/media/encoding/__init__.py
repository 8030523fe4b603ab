"""Write videos. Start with writer.py, which plans the output, encodes segments and muxes them with the other tracks."""
