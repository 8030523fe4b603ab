# U-Net that predicts the difference to the last frame, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/unet_subtract_charades.yml, a run of the same name
base: unet_spatial_weight_pixsim_charades.yml
name: MemoryPrediction_unet_subtract_Charades

prediction:
  test_type: subtract
