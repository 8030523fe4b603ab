opt: examples/studies/memory/options.yml
seeds: [0, 1, 2]
runs:
  - {name: memory_none}
  - {name: memory_pixsim, network_g.memory: {type: pixsim}}
  - {name: memory_pixwise_3, network_g.memory: {type: pixwise, crop: 3}}
  - {name: memory_pixwise_5, network_g.memory: {type: pixwise, crop: 5}}
  - {name: memory_pixpatch, network_g.memory: {type: pixpatch}, val.draw_memory: 4}
