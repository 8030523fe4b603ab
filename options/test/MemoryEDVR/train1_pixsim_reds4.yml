# EDVR-M with a memory of one attention weight per frame (pixsim), x4, REDS, on REDS4.
# Weights: of options/train/MemoryEDVR/train1/pixsim.yml
name: EDVR_PixSim_x4_REDS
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
  type: EDVR_PixSim
  num_in_ch: 3
  num_out_ch: 3
  num_feat: 64
  num_frame: 5
  deformable_groups: 8
  num_extract_block: 5
  num_reconstruct_block: 10
  with_tsa: true
  memory: {type: pixsim, mem_dim: 64, fusion: add}
  with_pcd: true

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
