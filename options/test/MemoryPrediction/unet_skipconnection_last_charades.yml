# U-Net with a skip connection and a memory at its last level, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/unet_skipconnection_last_charades.yml, a run of the same name
base: unet_spatial_weight_pixsim_charades.yml
name: MemoryPrediction_unet_skipconnection_last_Charades

network_g:
  noskip: [true, true, false]
