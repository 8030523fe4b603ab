# U-Net, one attention weight per slot, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/unet_spatial_weight_pixsim_charades.yml, a run of the same
#   name
name: MemoryPrediction_unet_spatial_weight_pixsim_Charades
model_type: PredictionModel

datasets:
  test:
    name: Charades-test
    type: CharadesDataset
    dataroot: datasets/Charades
    partition: test
    input_size: 10
    frame_interval: 50
    W: 64
    H: 64
    samples_per_clip: 1

network_g:
  type: MemoryPrediction
  encoder: unet_conv
  channels: [3, 32, 64, 128]
  noskip: [true, true, true]
  input_size: 10
  memory_size: 10
  embed_size: 128
  hops: 1
  read: pixsim
  embedding: sep1by1

val:
  batch_size: 32
  metrics:
    l1: {type: calculate_l1}
    psnr: {type: calculate_psnr}

prediction:
  test_type: nextframe
