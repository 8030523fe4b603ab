# EDVR-M without TSA, x4, on REDS4.
# Weights: vsr weights get edvr_m_wotsa_reds
base: edvr_m_x4_reds4.yml
name: EDVR_M_woTSA_x4_REDS4

network_g:
  with_tsa: false

path:
  pretrain_network_g: experiments/pretrained_models/edvrm_wotsa_x4_8x4_600k_reds_20200522-0570e567.pth
