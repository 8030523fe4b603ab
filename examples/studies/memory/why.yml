# Why does pixwise gain so little? Each variant tests one suspicion. The first two share their runs with sweep.yml.
opt: examples/studies/memory/options.yml
seeds: [0, 1, 2]
runs:
  - {name: memory_none}
  - {name: memory_pixwise_5, network_g.memory: {type: pixwise, crop: 5}}
  - {name: memory_faster, network_g.memory: {type: pixwise, crop: 5}, train.lr_mul: {memory: 4}}
  - {name: memory_concat, network_g.memory: {type: pixwise, crop: 5, fusion: concat}}
  - {name: memory_norm, network_g.memory: {type: pixwise, crop: 5, norm: true}}
  - {name: memory_norm_no_centre, network_g.memory: {type: pixwise, crop: 5, norm: true, exclude_center: true}}
  - {name: memory_patch_1, network_g.memory: {type: pixpatch, patch: 1}}
