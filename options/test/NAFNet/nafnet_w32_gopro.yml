# NAFNet, width 32, on GoPro.
# Weights: vsr weights get nafnet_gopro_width32
# Measured with NAFNetLocal, which pools over areas as in training; NAFNet has the same weights. On GoPro plain NAFNet
# is about 0.6 dB worse (NAFNet's issue 73).
base: nafnet_w64_gopro.yml
name: NAFNet_w32_GoPro

network_g:
  width: 32

path:
  pretrain_network_g: experiments/pretrained_models/NAFNet-GoPro-width32.pth
