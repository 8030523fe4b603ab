# U-Net, attention weights for 7x7 positions around each pixel, 50 frames ahead, tested on HumanEva.
# Weights: the best ones of options/train/MemoryPrediction/unet_spatial_weight_pixwise_humaneva.yml, a run of the same
#   name
base: unet_spatial_weight_pixsim_humaneva.yml
name: MemoryPrediction_unet_spatial_weight_pixwise_HumanEva

network_g:
  read: pixwise
  pad: 3
