# NAFNet, width 32, on SIDD.
# Weights: vsr weights get nafnet_sidd_width32
base: nafnet_w64_sidd.yml
name: NAFNet_w32_SIDD

network_g:
  width: 32

path:
  pretrain_network_g: experiments/pretrained_models/NAFNet-SIDD-width32.pth
