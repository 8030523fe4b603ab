# U-Net, keys and query by a convolution of stride 2, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/unet_flat_stride2_charades.yml, a run of the same name
base: unet_spatial_weight_pixsim_charades.yml
name: MemoryPrediction_unet_flat_stride2_Charades

network_g:
  flat2d: 2
