# BasicVSR++, compressed video, on LDV with HEVC at QP 37: track 1 of NTIRE 2021.
# Weights: vsr weights get basicvsrpp_decompress
name: BasicVSRPP_decompress_LDV_track1
model_type: VideoModel
scale: 1

datasets:
  test:
    name: LDV-test
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/LDV/test_raw_1
    dataroot_lq: datasets/LDV/test_fixed-QP_release

network_g:
  type: BasicVSRPlusPlus
  mid_channels: 128
  num_blocks: 25
  is_low_res_input: false # propagates at a quarter of the size

path:
  pretrain_network_g: experiments/pretrained_models/basicvsr_plusplus_c128n25_ntire_decompress_track1_20210223-7b2eba02.pth

val:
  chunk: 0 # as published: whole clips
  self_ensemble: true # as published: the mean of 8 flips and rotations
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
