"""The large sections of an option file, one in each module. ``vsr.config.schema`` has the top level."""
