# A small U-Net predicts the frame after three frames of 32x32, which move by up to 2 pixels.
name: study_prediction
model_type: PredictionModel

datasets:
  train:
    type: NextFrameDataset
    dataroot: datasets/studies/clips/train
    partition: train
    input_size: 3
    frame_interval: 1
    W: 32
    H: 32
    cache_data: true
    batch_size_per_gpu: 8
    num_worker_per_gpu: 0
  val:
    name: test
    type: NextFrameDataset
    dataroot: datasets/studies/clips/test
    partition: val
    input_size: 3
    frame_interval: 1
    W: 32
    H: 32
    cache_data: true
    num_worker_per_gpu: 0

network_g:
  type: MemoryPrediction
  channels: [3, 16, 24]
  noskip: [false, false]
  input_size: 3
  memory_size: 3
  embed_size: 24
  read: pixwise
  pad: 2
  zero_last: true # initially the prediction is a copy of the last frame

prediction:
  test_type: subtract

train:
  total_iter: 2000
  warmup_iter: 100
  losses:
    pixel: {type: L1Loss}
  optim_g: {type: Muon, lr: 4e-3}
  scheduler: {type: LinearLR, total_iter: 2000}

val:
  val_freq: 500
  metrics:
    psnr: {type: calculate_psnr}

logger:
  print_freq: 100
  save_checkpoint_freq: 1000
