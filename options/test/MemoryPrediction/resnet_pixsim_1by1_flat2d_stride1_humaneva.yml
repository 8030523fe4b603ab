# ResNet, keys and query by a convolution of stride 1, 50 frames ahead, tested on HumanEva.
# Weights: the best ones of options/train/MemoryPrediction/resnet_pixsim_1by1_flat2d_stride1_humaneva.yml, a run of the
#   same name
base: unet_spatial_weight_pixsim_humaneva.yml
name: MemoryPrediction_resnet_pixsim_1by1_flat2d_stride1_HumanEva

network_g:
  encoder: resnet
  flat2d: 1
