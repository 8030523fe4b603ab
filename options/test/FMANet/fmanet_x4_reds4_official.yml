# FMA-Net, x4 and deblurring, on REDS4 with its authors' weights.
# Weights: the authors' model_D_best.pt and model_R_best.pt in one folder, and
#   vsr weights convert FOLDER experiments/pretrained_models/FMANet_x4_REDS_official.pth
base: fmanet_x4_reds4.yml
name: FMANet_x4_REDS4_official

path:
  pretrain_network_g: experiments/pretrained_models/FMANet_x4_REDS_official.pth
