# BasicVSR++, deblurring, on the 11 test clips of GoPro.
# Weights: vsr weights get basicvsrpp_deblur_gopro
name: BasicVSRPP_deblur_GoPro11
model_type: VideoModel
scale: 1

datasets:
  test:
    name: GoPro11
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/GoPro/clips/test/sharp
    dataroot_lq: datasets/GoPro/clips/test/blur

network_g:
  type: BasicVSRPlusPlus
  mid_channels: 64
  num_blocks: 15
  is_low_res_input: false # propagates at a quarter of the size

path:
  pretrain_network_g: experiments/pretrained_models/basicvsr_plusplus_deblur_gopro-3c5bb9b5.pth

val:
  chunk: 0 # as published: whole clips
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
