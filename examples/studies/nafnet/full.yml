# The same question on GoPro, with NAFNet of width 32, for a tenth of the recipe's steps.
opt: train/NAFNet/nafnet_w32_gopro
seeds: [0, 1, 2]
runs:
  - {name: nafnet_w32_plain}
  - {name: nafnet_w32_eca, network_g.attention: eca}
  - {name: nafnet_w32_fft, network_g.skip: fft}
  - {name: nafnet_w32_doconv, network_g.depthwise: doconv}
grid: {train.fraction: [0.1], train.fit_batch: [true]}
