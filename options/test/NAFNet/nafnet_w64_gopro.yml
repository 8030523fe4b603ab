# NAFNet, width 64, on GoPro.
# Weights: vsr weights get nafnet_gopro_width64
# Measured with NAFNetLocal, which pools over areas as in training; NAFNet has the same weights. On GoPro plain NAFNet
# is about 0.6 dB worse (NAFNet's issue 73).
name: NAFNet_w64_GoPro
model_type: ImageModel
scale: 1

datasets:
  test:
    name: GoPro-test
    type: PairedImageDataset
    dataroot_gt: datasets/GoPro/test/target
    dataroot_lq: datasets/GoPro/test/input

network_g:
  type: NAFNetLocal
  train_size: [1, 3, 256, 256]
  width: 64
  enc_blk_nums: [1, 1, 1, 28]
  middle_blk_num: 1
  dec_blk_nums: [1, 1, 1, 1]

path:
  pretrain_network_g: experiments/pretrained_models/NAFNet-GoPro-width64.pth

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false, ssim3d: true}
