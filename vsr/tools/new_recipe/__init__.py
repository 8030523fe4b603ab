"""Write an option file for the data of a user: `vsr recipes new`. Read ``option_file.py`` first.

layout, parts        the roots of GT and LQ and their split, by the names of folders or by patterns
kinds, versions      infer from names whether the data are clips or photos, and detect duplicates, or else ask
material, items      the clips or photos that a data set can use
split                what is kept aside for validation
tasks, network       the degradations, the network and its batch
sections, taken      the lines of the file, and the summary
noisy                the option file for --noisy
forecast             whether the file will train, and how long
"""
