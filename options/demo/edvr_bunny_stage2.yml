# EDVR trained in two stages: stage 2, with TSA, starts from the final weights of edvr_bunny_stage1.yml.
#   python train.py -opt options/demo/edvr_bunny_stage2.yml
name: edvr_bunny_stage2
accept: [long_average] # its results were measured with this ema_decay
model_type: VideoModel
scale: 4
manual_seed: 0

datasets:
  train:
    name: BunnyTrain
    type: VideoTrainDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 4 # 1280x720 -> 320x180
    frames: [0, 99] # of 132; without dataroot_lq LQ is made from GT by antialiased bicubic downscaling
    cache_data: true
    num_frame: 5
    gt_size: 64
    interval_list: [1]
    random_reverse: false
    use_hflip: false
    use_rot: false
    batch_size_per_gpu: 4
    num_worker_per_gpu: 0 # the samples are cached in memory
  val:
    name: BunnyVal
    type: VideoTestDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 4
    frames: [110, 131]
    num_frame: 5
    padding: reflection_circle
    num_worker_per_gpu: 0

network_g:
  type: EDVR
  num_feat: 32
  num_frame: 5
  deformable_groups: 1
  num_extract_block: 1
  num_reconstruct_block: 2
  with_tsa: true

path:
  pretrain_network_g: {stage: options/demo/edvr_bunny_stage1.yml}
  strict_load_g: false # stage 1 has a convolution instead of TSA

train:
  total_iter: 200
  losses:
    pixel: {type: MSELoss, loss_weight: 1.0, reduction: mean}
  freeze: {except: [fusion], until: 50} # before this step only TSA is trained
  optim_g: {type: Adam, lr: 1e-3, betas: [0.9, 0.99]}
  scheduler: {type: CosineAnnealingRestartLR, periods: [200], restart_weights: [1], eta_min: 1e-6}
  ema_decay: 0.98

val:
  val_freq: 100
  compare_bicubic: true
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}

logger:
  print_freq: 20
  save_checkpoint_freq: 100
