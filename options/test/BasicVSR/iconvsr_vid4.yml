# IconVSR, x4, trained on Vimeo-90K (bicubic), on Vid4.
# Weights: vsr weights get iconvsr_vimeo90k_bi
name: IconVSR_x4_Vid4
model_type: VideoModel
scale: 4

datasets:
  test:
    name: Vid4
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/Vid4/GT
    dataroot_lq: datasets/Vid4/BIx4

network_g:
  type: IconVSR
  num_feat: 64
  num_block: 30
  keyframe_stride: 5
  temporal_padding: 3

path:
  pretrain_network_g: experiments/pretrained_models/iconvsr_vimeo90k_bi_20210413-7c7418dc.pth

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: true}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: true}
