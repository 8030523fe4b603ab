# EDSR-L, x2, on Set5, Set14 and DIV2K's validation images.
# Weights: vsr weights get edsr_l_x2
base: edsr_m_x2.yml
name: EDSR_Lx2

network_g:
  num_feat: 256
  num_block: 32
  res_scale: 0.1

path:
  pretrain_network_g: experiments/pretrained_models/EDSR_Lx2_f256b32_DIV2K_official-be38e77d.pth
