# U-Net that predicts the difference to the last frame, 50 frames ahead, tested on HumanEva.
# Weights: the best ones of options/train/MemoryPrediction/unet_subtract_humaneva.yml, a run of the same name
base: unet_spatial_weight_pixsim_humaneva.yml
name: MemoryPrediction_unet_subtract_HumanEva

prediction:
  test_type: subtract
