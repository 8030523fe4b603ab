# IconVSR, x4, on Vimeo-90K's test set, bicubic.
# Weights: vsr weights get iconvsr_vimeo90k_bi
name: IconVSR_x4_Vimeo90K_T_BI
model_type: VideoModel
scale: 4

datasets:
  test:
    name: Vimeo90K-T
    type: VideoTestVimeo90KDataset
    dataroot_gt: datasets/vimeo90k/vimeo_septuplet/sequences
    dataroot_lq: datasets/vimeo90k/prepared/vimeo_septuplet_matlabLRx4/sequences
    num_frame: 7

network_g:
  type: IconVSR
  num_feat: 64
  num_block: 30
  keyframe_stride: 5
  temporal_padding: 3

path:
  pretrain_network_g: experiments/pretrained_models/iconvsr_vimeo90k_bi_20210413-7c7418dc.pth

val:
  flip_seq: true # as published: append the reversed septuplet, average both results
  center_frame_only: true # im4
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: true}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: true}
