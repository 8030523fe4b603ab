# BasicVSR++, x4, trained on Vimeo-90K (blurred (sigma 1.6) and decimated), on Vid4 and UDM10.
# Weights: vsr weights get basicvsrpp_vimeo90k_bd
name: BasicVSRPP_x4_Vid4_UDM10_BD
model_type: VideoModel
scale: 4

datasets:
  test:
    name: Vid4
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/Vid4/GT
    dataroot_lq: datasets/Vid4/BDx4 # alternatively degradations: [{type: BlurDown}] makes LQ from GT
  test_2:
    name: UDM10
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/UDM10/GT
    dataroot_lq: datasets/UDM10/BDx4

network_g:
  type: BasicVSRPlusPlus
  mid_channels: 64
  num_blocks: 7
  is_low_res_input: true

path:
  pretrain_network_g: experiments/pretrained_models/basicvsr_plusplus_c64n7_8x1_300k_vimeo90k_bd_20210305-ab315ab1.pth

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: true}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: true}
