# MSRResNet, x3, on Set5, Set14 and DIV2K's validation images.
# Weights: the best ones of options/train/MSRResNet/msrresnet_x3_div2k.yml, a run of the same name
name: MSRResNet_x3_DIV2K
model_type: ImageModel
scale: 3

datasets:
  test_1:
    name: Set5
    type: PairedImageDataset
    dataroot_gt: datasets/Set5/GTmod12
    dataroot_lq: datasets/Set5/LRbicx3
  test_2:
    name: Set14
    type: PairedImageDataset
    dataroot_gt: datasets/Set14/GTmod12
    dataroot_lq: datasets/Set14/LRbicx3
  test_3:
    name: DIV2K100
    type: PairedImageDataset
    dataroot_gt: datasets/DIV2K/DIV2K_valid_HR
    dataroot_lq: datasets/DIV2K/DIV2K_valid_LR_bicubic/X3
    filename_tmpl: "{}x3"

network_g:
  type: MSRResNet
  num_in_ch: 3
  num_out_ch: 3
  num_feat: 64
  num_block: 16
  upscale: 3

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 3, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 3, test_y_channel: false}
