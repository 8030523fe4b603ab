# BasicVSR, x4, on Vimeo-90K's test set, blurred (sigma 1.6) and decimated.
# Weights: vsr weights get basicvsr_vimeo90k_bd
name: BasicVSR_x4_Vimeo90K_T_BD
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
  type: BasicVSR
  num_feat: 64
  num_block: 30

path:
  pretrain_network_g: experiments/pretrained_models/BasicVSR_Vimeo90K_BDx4.pth

val:
  flip_seq: true # as published: append the reversed septuplet, average both results
  center_frame_only: true # im4
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: true}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: true}
