# U-Net with a separate encoder for the query, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/unet_qssep_charades.yml, a run of the same name
base: unet_spatial_weight_pixsim_charades.yml
name: MemoryPrediction_unet_qssep_Charades

network_g:
  QSsep: true
