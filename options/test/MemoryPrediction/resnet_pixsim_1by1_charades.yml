# ResNet, one attention weight per slot, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/resnet_pixsim_1by1_charades.yml, a run of the same name
base: unet_spatial_weight_pixsim_charades.yml
name: MemoryPrediction_resnet_pixsim_1by1_Charades

network_g:
  encoder: resnet
