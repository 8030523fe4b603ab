# Real-ESRGAN, x4, on the real photos of OST300.
# Weights: vsr weights get realesrgan_x4plus
name: RealESRGAN_x4_OST300
model_type: ImageModel
scale: 4

datasets:
  test:
    name: OST300
    type: SingleImageDataset
    dataroot_lq: datasets/OST300

network_g:
  type: RRDBNet
  num_in_ch: 3
  num_out_ch: 3
  scale: 4
  num_feat: 64
  num_block: 23
  num_grow_ch: 32

path:
  pretrain_network_g: experiments/pretrained_models/RealESRGAN_x4plus.pth

val:
  metrics:
    niqe: {type: calculate_niqe}
