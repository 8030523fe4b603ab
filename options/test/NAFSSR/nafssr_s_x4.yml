# NAFSSR-S, x4, on the published test sets (`vsr data prepare flickr1024`, `vsr data prepare stereo`).
# Weights: NAFNet's page has the link to NAFSSR-S_4x.pth; it goes into experiments/pretrained_models/ under this name,
#   from which vsr infers that it expects BGR
base: nafssr_t_x4.yml
name: NAFSSR_S_x4

network_g:
  width: 64
  num_blks: 32

path:
  pretrain_network_g: experiments/pretrained_models/NAFSSR-S_4x.pth
