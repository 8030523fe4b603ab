# IART, x4, trained on Vimeo-90K (blurred (sigma 1.6) and decimated), on Vid4 and UDM10.
# Weights: the authors' page has the link to IART_Vimeo-90K_BD.pth; it goes into experiments/pretrained_models/
base: iart_vid4.yml
name: IART_x4_Vid4_UDM10_BD

datasets:
  test:
    dataroot_lq: datasets/Vid4/BDx4 # alternatively degradations: [{type: BlurDown}] makes LQ from GT
  test_2:
    name: UDM10
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/UDM10/GT
    dataroot_lq: datasets/UDM10/BDx4

path:
  pretrain_network_g: experiments/pretrained_models/IART_Vimeo-90K_BD.pth
