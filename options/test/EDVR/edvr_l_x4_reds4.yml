# EDVR-L, x4, on REDS4.
# Weights: vsr weights get edvr_l_reds_official
base: edvr_m_x4_reds4.yml
name: EDVR_L_x4_REDS4

network_g:
  num_feat: 128
  num_reconstruct_block: 40

path:
  pretrain_network_g: experiments/pretrained_models/EDVR_L_x4_SR_REDS_official-9f5f5039.pth
