# EDVR-L with a memory that is added, crop 5x5, with PCD, x4, REDS, on REDS4.
# Weights: of options/train/MemoryEDVR/train3/pcd.yml
name: EDVR_Crop5_x4_REDS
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
  type: EDVR_Crop5
  num_in_ch: 3
  num_out_ch: 3
  num_feat: 128
  num_frame: 5
  deformable_groups: 8
  num_extract_block: 5
  num_reconstruct_block: 40
  with_tsa: true
  memory: {type: pixwise, mem_dim: 128, crop: 5, fusion: add}
  with_pcd: true

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
