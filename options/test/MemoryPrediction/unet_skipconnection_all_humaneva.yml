# U-Net with skip connections and a memory at every level, 50 frames ahead, tested on HumanEva.
# Weights: the best ones of options/train/MemoryPrediction/unet_skipconnection_all_humaneva.yml, a run of the same name
base: unet_spatial_weight_pixsim_humaneva.yml
name: MemoryPrediction_unet_skipconnection_all_HumanEva

network_g:
  noskip: [false, false, false]
