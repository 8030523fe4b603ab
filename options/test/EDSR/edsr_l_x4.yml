# EDSR-L, x4, on Set5, Set14 and DIV2K's validation images.
# Weights: vsr weights get edsr_l_x4
base: edsr_m_x4.yml
name: EDSR_Lx4

network_g:
  num_feat: 256
  num_block: 32
  res_scale: 0.1

path:
  pretrain_network_g: experiments/pretrained_models/EDSR_Lx4_f256b32_DIV2K_official-76ee1c8f.pth
