# FMA-Net, x4 and deblurring, on REDS4 as its authors measure it.
# Weights: those of options/train/FMANet/stage2_reds_x4.yml
name: FMANet_x4_REDS
model_type: FMANetModel
scale: 4

datasets:
  test:
    name: REDS4-inner # 98 of 100 frames per clip; all 100 with padding: reflection
    type: FMANetTestDataset
    dataroot_gt: datasets/REDS/prepared/train_sharp # null: restore without metrics
    dataroot_lq: datasets/REDS/prepared/train_blur_bicubic/X4
    val_partition: REDS4
    num_frame: 3
    padding: drop

network_g:
  type: FMANet
  in_channels: 3
  dim: 90
  ds_kernel_size: 20
  us_kernel_size: 5
  num_RDB: 12
  growth_rate: 18
  num_dense_layer: 4
  num_flow: 9
  num_FRMA: 4
  num_transformer_block: 2
  num_heads: 6
  LayerNorm_type: WithBias
  ffn_expansion_factor: 2.66
  bias: false
  scale: 4
  num_seq: 3
  stage: 2

val:
  # psnr_y is of luma as defined; the authors' code applies the weights of RGB to BGR, about 0.02 dB apart
  protocol: FMANet # psnr, psnr_y, ssim and tof; border 4; totals over all frames
  tile: 0 # use 256 for frames much larger than 320x180
  tile_overlap: 32
