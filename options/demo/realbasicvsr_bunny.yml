# A small RealBasicVSR learns to restore noisy, compressed frames of a clip, x2, and is validated on its last ones.
#   python train.py -opt options/demo/realbasicvsr_bunny.yml
#   python test.py  -opt options/demo/realbasicvsr_bunny.yml
# Takes about nine minutes on one CPU core. Most of the noise goes. For the fine texture of grass and leaves, see the GAN
# stage in options/train/RealBasicVSR.
# Without weights of the optical flow, features stay where they are, which suits a camera that stands still.
name: realbasicvsr_bunny
model_type: VideoModel
scale: 2
manual_seed: 0

datasets:
  train:
    name: BunnyTrain
    type: VideoRecurrentTrainDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 2 # 1280x720 -> 640x360
    frames: [0, 99] # of 132
    degradations: # drawn anew for each sample
      - {type: GaussianBlur, sigma: [0.2, 0.8]}
      - {type: Resize}
      - {type: Noise, gaussian_noise_prob: 1, noise_range: [15, 35], gray_noise_prob: 0}
      - {type: JPEG, jpeg_range: [60, 90]}
    cache_data: true
    num_frame: 5
    gt_size: 64
    use_hflip: false # the same scene is validated on, the same way up
    use_rot: false
    batch_size_per_gpu: 1
    num_worker_per_gpu: 0 # the frames are in memory: a worker would only take a core away
  val:
    name: BunnyDegraded
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 2
    frames: [120, 131]
    degradations: # the middle of each range; the noise depends on the frame's name alone
      - {type: GaussianBlur, sigma: [0.5, 0.5]}
      - {type: Resize}
      - {type: Noise, gaussian_noise_prob: 1, noise_range: [25, 25], gray_noise_prob: 0}
      - {type: JPEG, jpeg_range: [75, 75]}
    num_worker_per_gpu: 0

network_g:
  type: RealBasicVSRNet
  mid_channels: 24
  num_propagation_blocks: 3
  num_cleaning_blocks: 3
  scale: 2

train:
  total_iter: 1600
  losses:
    pixel: {type: L1Loss, loss_weight: 1.0, reduction: mean}
    fft: {type: FFTLoss, loss_weight: 0.05}
    cleaning: {type: CleaningLoss, loss_weight: 0.1} # the paper has 1
  optim_g: {type: Adam, lr: 2e-3, betas: [0.9, 0.99]}
  scheduler: {type: CosineAnnealingRestartLR, periods: [1600], restart_weights: [1], eta_min: 1e-6}
  ema_decay: 0.99

val:
  val_freq: 400
  compare_bicubic: true
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}

logger:
  print_freq: 100
  save_checkpoint_freq: 400
