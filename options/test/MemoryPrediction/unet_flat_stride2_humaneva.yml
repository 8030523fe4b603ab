# U-Net, keys and query by a convolution of stride 2, 50 frames ahead, tested on HumanEva.
# Weights: the best ones of options/train/MemoryPrediction/unet_flat_stride2_humaneva.yml, a run of the same name
base: unet_spatial_weight_pixsim_humaneva.yml
name: MemoryPrediction_unet_flat_stride2_HumanEva

network_g:
  flat2d: 2
