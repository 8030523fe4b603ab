# EDVR-L, x4, trained on Vimeo-90K, on Vid4.
# Weights: vsr weights get edvr_l_vimeo90k_official
name: EDVR_L_x4_Vid4
model_type: VideoModel
scale: 4

datasets:
  test:
    name: Vid4
    type: VideoTestDataset
    dataroot_gt: datasets/Vid4/GT
    dataroot_lq: datasets/Vid4/BIx4
    num_frame: 7
    padding: reflection_circle

network_g:
  type: EDVR
  num_in_ch: 3
  num_out_ch: 3
  num_feat: 128
  num_frame: 7
  deformable_groups: 8
  num_extract_block: 5
  num_reconstruct_block: 40
  with_tsa: true

path:
  pretrain_network_g: experiments/pretrained_models/EDVR_L_x4_SR_Vimeo90K_official-162b54e4.pth

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: true}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: true}
    psnr_rgb: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim_rgb: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
