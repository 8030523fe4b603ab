# Train a memory for the frozen EDVR of options/demo/edvr_bunny_x4.yml, which must be trained first.
#   python train.py -opt options/demo/edvr_bunny_x4.yml
#   python train.py -opt options/demo/memory_edvr_bunny_x4.yml
# The validation before the first step equals that of EDVR, as a new memory has no effect. The best weights are never
# worse. Such a short run brings no notable gain; examples/studies/alignment has a memory that does.
name: memory_edvr_bunny_x4
accept: [long_average] # its results were measured with this ema_decay
model_type: VideoModel
scale: 4
manual_seed: 0

datasets:
  train:
    name: BunnyTrain
    type: VideoTrainDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 4
    frames: [0, 99]
    cache_data: true
    num_frame: 5
    gt_size: 176 # nearly the whole frame: smaller crops consist mostly of borders
    interval_list: [1]
    random_reverse: false
    use_hflip: false
    use_rot: false
    batch_size_per_gpu: 1
    num_worker_per_gpu: 0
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
  type: MemoryEDVR
  num_feat: 32
  num_frame: 5
  deformable_groups: 1
  num_extract_block: 1
  num_reconstruct_block: 2
  with_tsa: false
  memory: {type: pixwise, mem_dim: 32, crop: 3, norm: true, fusion: concat, temporal_encoding: true}
  with_pcd: true

path:
  pretrain_network_g: {stage: options/demo/edvr_bunny_x4.yml}
  strict_load_g: false # the previous stage has no memory

train:
  freeze: {except: [memory], pretrained: true}
  total_iter: 110
  losses:
    pixel: {type: MSELoss, loss_weight: 1.0, reduction: mean}
  optim_g: {type: Adam, lr: 2e-3, betas: [0.9, 0.99]}
  scheduler: {type: CosineAnnealingRestartLR, periods: [110], restart_weights: [1], eta_min: 1e-6}
  ema_decay: 0.99

val:
  val_freq: 110
  val_at: [0]
  compare_bicubic: true
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}

logger:
  print_freq: 10
  save_checkpoint_freq: 110
