# BasicVSR++, x4, on REDS4.
# Weights: vsr weights get basicvsrpp_reds4
name: BasicVSRPP_x4_REDS4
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
  type: BasicVSRPlusPlus
  mid_channels: 64
  num_blocks: 7
  is_low_res_input: true

path:
  pretrain_network_g: experiments/pretrained_models/basicvsr_plusplus_c64n7_8x1_600k_reds4_20210217-db622b2f.pth

val:
  chunk: 0 # as published: all 100 frames of a clip at once; 30 take a third of the memory
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
