# Real-ESRGAN, x2, on the real photos of OST300.
# Weights: vsr weights get realesrgan_x2plus
base: realesrgan_x4_ost300.yml
name: RealESRGAN_x2_OST300
scale: 2

network_g:
  scale: 2 # folds 2 x 2 pixels into channels first

path:
  pretrain_network_g: experiments/pretrained_models/RealESRGAN_x2plus.pth
