# NAFNet, width 64, on REDS, every tenth frame of val.
# Weights: vsr weights get nafnet_reds_width64
# Measured with NAFNetLocal, which pools over areas as in training; NAFNet has the same weights. On GoPro plain NAFNet
# is about 0.6 dB worse (NAFNet's issue 73). The list of every tenth frame of val is made by
#   vsr data lists datasets/REDS/val/val_sharp --kind images --first 9 --every 10
#     --output datasets/REDS/meta_info_REDS_val300.txt
name: NAFNet_w64_REDS
model_type: ImageModel
scale: 1

datasets:
  test:
    name: REDS-test
    type: PairedImageDataset
    dataroot_gt: datasets/REDS/val/val_sharp
    dataroot_lq: datasets/REDS/val/val_blur_jpeg
    meta_info_file: datasets/REDS/meta_info_REDS_val300.txt

network_g:
  type: NAFNetLocal
  train_size: [1, 3, 256, 256]
  width: 64
  enc_blk_nums: [1, 1, 1, 28]
  middle_blk_num: 1
  dec_blk_nums: [1, 1, 1, 1]

path:
  pretrain_network_g: experiments/pretrained_models/NAFNet-REDS-width64.pth

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false, ssim3d: true}
