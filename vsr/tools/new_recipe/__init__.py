"""Write an option file for the data of a user: `vsr recipes new`. Read ``option_file.py`` first."""
