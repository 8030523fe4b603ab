# EDVR-L, x4, on Vimeo-90K's test set.
# Weights: vsr weights get edvr_l_vimeo90k_official
name: EDVR_L_x4_Vimeo90K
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
