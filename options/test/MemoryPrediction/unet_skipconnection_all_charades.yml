# U-Net with skip connections and a memory at every level, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/unet_skipconnection_all_charades.yml, a run of the same name
base: unet_spatial_weight_pixsim_charades.yml
name: MemoryPrediction_unet_skipconnection_all_Charades

network_g:
  noskip: [false, false, false]
