# FMA-Net trained in two stages, in minutes: stage 1, in which Net^D learns the degradation, then
# fmanet_bunny_stage2.yml. The blur is synthetic: each frame is the mean of five.
#   python train.py -opt options/demo/fmanet_bunny_stage1.yml
#   python train.py -opt options/demo/fmanet_bunny_stage2.yml
#   python test.py  -opt options/demo/fmanet_bunny_stage2.yml
name: fmanet_bunny_stage1
model_type: FMANetModel
scale: 4
manual_seed: 0

datasets:
  train:
    name: BunnyTrain
    type: FMANetDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 4 # 1280x720 -> 320x180
    frames: [0, 99] # of 132
    degradations:
      - {type: FrameAverage, num_frame: 5} # followed by antialiased bicubic downscaling, as there is no dataroot_lq
    find_flow: true
    cache_data: true
    num_frame: 3
    gt_size: 64
    use_hflip: false # the validation set shows the same scene in the same orientation
    use_vflip: false
    batch_size_per_gpu: 4
    num_worker_per_gpu: 0 # the samples are cached in memory
  val:
    name: BunnyVal-inner
    type: FMANetTestDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 4
    frames: [110, 131]
    degradations:
      - {type: FrameAverage, num_frame: 5}
    num_frame: 3
    padding: drop
    gt_frames: all # from which Net^D makes the blurred frame
    cache_data: true
    num_worker_per_gpu: 0

network_g:
  type: FMANet
  dim: 24
  ds_kernel_size: 12
  us_kernel_size: 5
  num_RDB: 3
  growth_rate: 12
  num_dense_layer: 2
  num_flow: 4
  num_FRMA: 2
  num_transformer_block: 1
  num_heads: 2
  scale: 4
  num_seq: 3
  stage: 1

train:
  total_iter: 300
  losses:
    recon: {type: L1Loss, loss_weight: 1.0}
    hr_warp: {type: L1Loss, loss_weight: 0.1}
    flow: {type: L1Loss, loss_weight: 1e-4}
    D_TA: {type: L1Loss, loss_weight: 0.1}
  optim_g: {type: Adam, lr: 1e-3}
  scheduler: {type: MultiStepLR, milestones: [210, 270], gamma: 0.5}

val:
  val_freq: 150
  metrics: # of the blurred frame that Net^D makes, compared with LQ
    psnr: {type: calculate_psnr, crop_border: 0}

logger:
  print_freq: 20
  save_checkpoint_freq: 150
