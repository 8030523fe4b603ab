# A small network predicts ten frames of Moving MNIST from ten. Data: docs/prediction.md.
name: study_moving_mnist
model_type: PredictionModel
color: gray

datasets:
  train:
    <<: &digits
      type: MovingMNISTDataset
      dataroot: datasets/moving_mnist
      num_worker_per_gpu: 0
    partition: train
    frames_ahead: 3 # the U-Net needs a call for each frame, and in the same time three were better than ten
    batch_size_per_gpu: 2
  val:
    <<: *digits
    name: aside
    partition: val
    num_sequence: 40
  test:
    <<: *digits
    name: MovingMNIST
    partition: test
    num_sequence: 200
    test_only: true

network_g:
  type: MemoryPrediction
  channels: [1, 4, 16, 32]
  noskip: [true, false, false]
  memory_size: 2 # the last two frames; for pixsim, better than three or ten in about the same time
  embed_size: 32
  read: pixsim
  pad: 1 # pixwise searches 3x3 positions
  num_out_ch: 1
  zero_last: true

train:
  total_iter: 1600
  warmup_iter: 20
  channels_last: true # faster here, also on a CPU
  losses:
    pixel: {type: MSELoss}
  optim_g: {type: Muon, lr: 2e-3, weight_decay: 0.01}
  scheduler: {type: WarmupStableDecayLR, decay: 0.9}

val: # only after the last step, so the best weights are the last ones
  save_img: false
  best: {metric: mse}
  metrics:
    mse: {type: calculate_frame_mse}

logger:
  print_freq: 100
  save_checkpoint_freq: 1000
