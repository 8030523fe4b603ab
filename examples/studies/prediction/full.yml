# The same question on HumanEva, for a tenth of the recipe's steps.
opt: train/MemoryPrediction/unet_spatial_weight_pixwise_humaneva
seeds: [0, 1, 2]
runs:
  - {name: humaneva_none, network_g.hops: 0}
  - {name: humaneva_pixwise}
  - {name: humaneva_motion, network_g.hops: 0, network_g.motion: 5}
grid: {train.fraction: [0.1]}
