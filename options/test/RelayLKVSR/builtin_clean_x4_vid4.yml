# RelayLKVSR, x4, with the built-in weights, on Vid4.
# Weights: builtin_clean_x4 comes with vsr
name: builtin_clean_x4_Vid4
model_type: VideoModel
scale: 4

datasets:
  test:
    name: Vid4
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/Vid4/GT
    dataroot_lq: datasets/Vid4/BIx4

network_g:
  type: RelayLKVSR
  num_feat: 96
  num_block: 3
  num_decoder_block: 4

path:
  pretrain_network_g: builtin_clean_x4

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: true}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: true}
