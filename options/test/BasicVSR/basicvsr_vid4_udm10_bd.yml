# BasicVSR, x4, trained on Vimeo-90K (blurred (sigma 1.6) and decimated), on Vid4 and UDM10.
# Weights: vsr weights get basicvsr_vimeo90k_bd
name: BasicVSR_x4_Vid4_UDM10_BD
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
  type: BasicVSR
  num_feat: 64
  num_block: 30

path:
  pretrain_network_g: experiments/pretrained_models/BasicVSR_Vimeo90K_BDx4.pth

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: true}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: true}
