# IART, x4, on Vimeo-90K's test set, blurred (sigma 1.6) and decimated.
# Weights: the authors' page has the link to IART_Vimeo-90K_BD.pth; it goes into experiments/pretrained_models/
base: iart_vimeo90k_t_bi.yml
name: IART_x4_Vimeo90K_T_BD

datasets:
  test:
    dataroot_lq: datasets/vimeo90k/prepared/vimeo_septuplet_BDLRx4/sequences

path:
  pretrain_network_g: experiments/pretrained_models/IART_Vimeo-90K_BD.pth
