# ResNet, one attention weight per slot, 50 frames ahead, tested on HumanEva.
# Weights: the best ones of options/train/MemoryPrediction/resnet_pixsim_1by1_humaneva.yml, a run of the same name
base: unet_spatial_weight_pixsim_humaneva.yml
name: MemoryPrediction_resnet_pixsim_1by1_HumanEva

network_g:
  encoder: resnet
