# A small FastDVDnet that takes the noise level, in minutes: a network with an extra input and no model class.
#   python train.py -opt options/demo/fastdvdnet_bunny.yml
name: fastdvdnet_bunny
model_type: VideoModel
scale: 1
manual_seed: 0

datasets:
  train:
    name: BunnyTrain
    type: VideoTrainDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 4 # 1280x720 -> 320x180
    frames: [0, 99] # of 132
    cache_data: true
    num_frame: 5
    gt_size: 32
    interval_list: [1]
    use_hflip: true
    use_rot: true
    batch_size_per_gpu: 8
    num_worker_per_gpu: 0 # the samples are cached in memory
    degradations: # extra: hands the drawn level to the network's argument of that name
      - {type: Noise, gaussian_noise_prob: 1, gray_noise_prob: 0, noise_range: [5, 55], clip: false, extra: noise_map}
  val:
    name: BunnyVal
    type: VideoTestDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 4
    frames: [110, 131]
    num_frame: 5
    padding: reflection
    num_worker_per_gpu: 0
    degradations:
      - {type: Noise, gaussian_noise_prob: 1, gray_noise_prob: 0, noise_range: [25, 25], clip: false, extra: noise_map}

network_g:
  type: FastDVDnet
  num_feat: 12
  num_frame_feat: 8
  init_scale: 0.01

train:
  total_iter: 900
  losses:
    pixel: {type: MSELoss, loss_weight: 1.0, reduction: mean}
  optim_g: {type: Adam, lr: 3e-3, betas: [0.9, 0.99]}
  scheduler: {type: CosineAnnealingRestartLR, periods: [900], restart_weights: [1], eta_min: 1e-5}

val:
  val_freq: 900
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}

logger:
  print_freq: 100
  save_checkpoint_freq: 300
