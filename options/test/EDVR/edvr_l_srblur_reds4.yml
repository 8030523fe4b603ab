# EDVR-L, x4 of blurred frames, on REDS4.
# Weights: vsr weights get edvr_l_blur_reds_official
name: EDVR_L_srblur_REDS4
model_type: VideoModel
scale: 4

datasets:
  test:
    name: REDS4
    type: VideoTestDataset
    dataroot_gt: datasets/REDS/prepared/train_sharp
    dataroot_lq: datasets/REDS/prepared/train_blur_bicubic/X4
    clips: [000, 011, 015, 020]
    num_frame: 5
    padding: replicate # as BasicSR tests blurred frames

network_g:
  type: EDVR
  num_in_ch: 3
  num_out_ch: 3
  num_feat: 128
  num_frame: 5
  deformable_groups: 8
  num_extract_block: 5
  num_reconstruct_block: 40
  with_predeblur: true
  with_tsa: true

path:
  pretrain_network_g: experiments/pretrained_models/EDVR_L_x4_SRblur_REDS_official-983d7b8e.pth

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
