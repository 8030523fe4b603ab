# EDVR-L with a memory: as 256_concat, with normalised keys, crop 3x3, x4, REDS, on REDS4.
# Weights: of options/train/MemoryEDVR/train2/128_concat_norm.yml
name: EDVR_Concat128Norm_x4_REDS
model_type: VideoModel
scale: 4

datasets:
  test:
    name: REDS4
    type: VideoTestDataset
    dataroot_gt: datasets/REDS/prepared/train_sharp
    dataroot_lq: datasets/REDS/prepared/train_sharp_bicubic/X4
    clips: [000, 011, 015, 020]
    num_frame: 5
    padding: reflection_circle

network_g:
  type: EDVR_Concat128Norm
  num_in_ch: 3
  num_out_ch: 3
  num_feat: 128
  num_frame: 5
  deformable_groups: 8
  num_extract_block: 5
  num_reconstruct_block: 40
  with_tsa: true
  memory: {type: pixwise, mem_dim: 128, crop: 3, fusion: concat, norm: true}
  with_pcd: true

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
