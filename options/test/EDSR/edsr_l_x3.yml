# EDSR-L, x3, on Set5, Set14 and DIV2K's validation images.
# Weights: vsr weights get edsr_l_x3
base: edsr_m_x3.yml
name: EDSR_Lx3

network_g:
  num_feat: 256
  num_block: 32
  res_scale: 0.1

path:
  pretrain_network_g: experiments/pretrained_models/EDSR_Lx3_f256b32_DIV2K_official-3660f70d.pth
