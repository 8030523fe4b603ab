# A U-Net with memories of three frames predicts what the next frame adds to the last one, of a clip's beginning that it
# has not seen.
#   python train.py -opt options/demo/prediction_bunny.yml
# Sized for minutes on two CPU cores: 56x32 pixels, few channels. Pictures of predictions and of the memories' weights
# are in experiments/prediction_bunny/Results.
name: prediction_bunny
accept: [long_average] # its results were measured with this ema_decay
model_type: PredictionModel
manual_seed: 0

datasets:
  train:
    name: BunnyTrain
    type: NextFrameDataset
    dataroot: datasets/demo/bigbuckbunny.mp4
    partition: train
    frames: [33, 131] # of 132
    input_size: 3
    frame_interval: 1
    W: 56
    H: 32
    cache_data: true
    batch_size_per_gpu: 8
    num_worker_per_gpu: 0 # the samples are cached; a worker would only use a CPU core
  val:
    name: BunnyBegins
    type: NextFrameDataset
    dataroot: datasets/demo/bigbuckbunny.mp4
    partition: val
    frames: [8, 31] # between repeated frames without motion (7 = 6, 32 = 31)
    input_size: 3
    frame_interval: 1
    W: 56
    H: 32
    cache_data: true
    num_worker_per_gpu: 0

network_g:
  type: MemoryPrediction
  encoder: unet_conv
  channels: [3, 16, 24]
  noskip: [false, false] # skip connections and memories at all levels
  input_size: 3
  memory_size: 3
  embed_size: 24
  hops: 1
  read: pixsim
  motion: 50 # scales differences of frames to the range of frames
  zero_last: true # initially the prediction is a copy of the last frame

train:
  total_iter: 800
  losses:
    pixel: {type: L1Loss, loss_weight: 1.0, reduction: mean}
  optim_g: {type: Adam, lr: 1e-3, betas: [0.9, 0.99]}
  scheduler: {type: CosineAnnealingRestartLR, periods: [800], restart_weights: [1], eta_min: 1e-6}
  ema_decay: 0.99

val:
  batch_size: 32
  val_freq: 200
  metrics:
    l1: {type: calculate_l1}
    psnr: {type: calculate_psnr}

logger:
  print_freq: 100
  save_checkpoint_freq: 400

prediction:
  test_type: subtract # predict the difference to the last frame
  pictures: 4
