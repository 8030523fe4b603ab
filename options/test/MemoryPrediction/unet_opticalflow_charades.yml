# U-Net that predicts the optical flow from the last frame, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/unet_opticalflow_charades.yml, a run of the same name
base: unet_spatial_weight_pixsim_charades.yml
name: MemoryPrediction_unet_opticalflow_Charades

datasets:
  test:
    with_flow: true

network_g:
  num_out_ch: 2

prediction:
  test_type: opticalflow
