# Former name of builtin_clean_x4_vid4.yml, which tests a RelayLKVSR.
# Renamed: ../RelayLKVSR/builtin_clean_x4_vid4.yml
base: ../RelayLKVSR/builtin_clean_x4_vid4.yml
name: builtin_clean_x4_Vid4
