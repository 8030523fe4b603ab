# BasicVSR++, deblurring, on the 10 test clips of DVD.
# Weights: vsr weights get basicvsrpp_deblur_dvd
name: BasicVSRPP_deblur_DVD10
model_type: VideoModel
scale: 1

datasets:
  test:
    name: DVD10
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/DVD/GT
    dataroot_lq: datasets/DVD/input
    clips: [720p_240fps_2, IMG_0003, IMG_0021, IMG_0030, IMG_0031, IMG_0032, IMG_0033, IMG_0037, IMG_0039, IMG_0049]

network_g:
  type: BasicVSRPlusPlus
  mid_channels: 64
  num_blocks: 15
  is_low_res_input: false # propagates at a quarter of the size

path:
  pretrain_network_g: experiments/pretrained_models/basicvsr_plusplus_deblur_dvd-ecd08b7f.pth

val:
  chunk: 0 # as published: whole clips
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
