# BasicVSR++, x4, on Vimeo-90K's test set, blurred (sigma 1.6) and decimated.
# Weights: vsr weights get basicvsrpp_vimeo90k_bd
name: BasicVSRPP_x4_Vimeo90K_T_BD
model_type: VideoModel
scale: 4

datasets:
  test:
    name: Vimeo90K-T
    type: VideoTestVimeo90KDataset
    dataroot_gt: datasets/vimeo90k/vimeo_septuplet/sequences
    dataroot_lq: datasets/vimeo90k/prepared/vimeo_septuplet_BDLRx4/sequences
    num_frame: 7

network_g:
  type: BasicVSRPlusPlus
  mid_channels: 64
  num_blocks: 7
  is_low_res_input: true

path:
  pretrain_network_g: experiments/pretrained_models/basicvsr_plusplus_c64n7_8x1_300k_vimeo90k_bd_20210305-ab315ab1.pth

val:
  flip_seq: true # as published: append the reversed septuplet, average both results
  center_frame_only: true # im4
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: true}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: true}
