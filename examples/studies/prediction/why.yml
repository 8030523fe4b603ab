# Why does the memory lose? Each variant tests one suspicion. The first shares its runs with sweep.yml.
opt: examples/studies/prediction/options.yml
seeds: [0, 1, 2]
test: true
runs:
  - {name: davis_pixsim}
  # Is the memory only slower? Here the stacked frames get no more steps than the memory.
  - {name: davis_stacked_same_steps, network_g.hops: 0, network_g.stack_frames: true}
  # Does it confuse the earlier frames, whose order it does not store? Here there is only one.
  - {name: davis_pixsim_two_frames, network_g.memory_size: 2}
  # Do the frames meet too late? Here the first layer sees their differences.
  - {name: davis_pixsim_motion, network_g.motion: 5}
