# EDVR-L, deblurring of compressed frames, on REDS4.
# Weights: vsr weights get edvr_l_deblurcomp_official
base: edvr_l_deblur_reds4.yml
name: EDVR_L_deblurcomp_REDS4

datasets:
  test:
    dataroot_lq: datasets/REDS/prepared/train_blur_comp

path:
  pretrain_network_g: experiments/pretrained_models/EDVR_L_deblurcomp_REDS_official-0e988e5c.pth
