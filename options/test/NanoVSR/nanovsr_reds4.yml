# NanoVSR-644k, x4, on REDS4.
# Weights: vsr weights get nanovsr_644k
name: NanoVSR_x4_REDS4
model_type: VideoModel
scale: 4

datasets:
  test:
    name: REDS4
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/REDS/prepared/train_sharp
    dataroot_lq: datasets/REDS/prepared/train_sharp_bicubic/X4
    clips: [000, 011, 015, 020]

network_g:
  type: NanoVSR
  num_feat: 48
  num_blocks: 12

path:
  pretrain_network_g: experiments/pretrained_models/nanovsr_644k.pth

val:
  chunk: 0 # all 100 frames of a clip at once
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
