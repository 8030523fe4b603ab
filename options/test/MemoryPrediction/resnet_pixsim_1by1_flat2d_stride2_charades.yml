# ResNet, keys and query by a convolution of stride 2, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/resnet_pixsim_1by1_flat2d_stride2_charades.yml, a run of the
#   same name
base: unet_spatial_weight_pixsim_charades.yml
name: MemoryPrediction_resnet_pixsim_1by1_flat2d_stride2_Charades

network_g:
  encoder: resnet
  flat2d: 2
