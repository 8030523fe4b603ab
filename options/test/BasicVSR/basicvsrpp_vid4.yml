# BasicVSR++, x4, trained on Vimeo-90K (bicubic), on Vid4.
# Weights: vsr weights get basicvsrpp_vimeo90k_bi
name: BasicVSRPP_x4_Vid4
model_type: VideoModel
scale: 4

datasets:
  test:
    name: Vid4
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/Vid4/GT
    dataroot_lq: datasets/Vid4/BIx4

network_g:
  type: BasicVSRPlusPlus
  mid_channels: 64
  num_blocks: 7
  is_low_res_input: true

path:
  pretrain_network_g: experiments/pretrained_models/basicvsr_plusplus_c64n7_8x1_300k_vimeo90k_bi_20210305-4ef437e2.pth

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: true}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: true}
