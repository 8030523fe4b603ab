# The same variants at full size on HumanEva, for a tenth of the recipe's steps. Their rates are not tuned.
opt: train/MemoryPrediction/unet_spatial_weight_pixwise_humaneva
seeds: [0, 1, 2]
runs:
  - {name: humaneva_stacked, network_g.hops: 0, network_g.stack_frames: true}
  - {name: humaneva_pixsim, network_g.read: pixsim}
  - {name: humaneva_pixwise}
  - {name: humaneva_convlstm, network_g: {type: ConvLSTM}}
  - {name: humaneva_simvp, network_g: {type: SimVP}}
grid: {train.fraction: [0.1]}
