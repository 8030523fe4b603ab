# FMA-Net trained in two stages: stage 2, with both networks, starts from the best weights of fmanet_bunny_stage1.yml.
#   python train.py -opt options/demo/fmanet_bunny_stage2.yml
#   python test.py  -opt options/demo/fmanet_bunny_stage2.yml
# Takes about four minutes on one CPU core.
name: fmanet_bunny_stage2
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
  stage: 2

path:
  pretrain_network_g: {stage: options/demo/fmanet_bunny_stage1.yml, weights: best}
  strict_load_g: false # stage 1 has only Net^D

train:
  total_iter: 400
  losses:
    output: {type: L1Loss, loss_weight: 1.0}
    lr_warp: {type: L1Loss, loss_weight: 0.1}
    R_TA: {type: L1Loss, loss_weight: 0.1}
    recon: {type: L1Loss, loss_weight: 0.1} # this and the following: losses of stage 1, times 0.1
    hr_warp: {type: L1Loss, loss_weight: 0.01}
    flow: {type: L1Loss, loss_weight: 1e-5}
    D_TA: {type: L1Loss, loss_weight: 0.01}
  optim_g: {type: Adam, lr: 1e-3}
  lr_mul: {degradation_learning_network: 0.5, restoration_network: 1.0} # Net^D is trained already
  scheduler: {type: MultiStepLR, milestones: [280, 360], gamma: 0.5}

val:
  val_freq: 200
  protocol: FMANet # psnr, psnr_y, ssim and tof; border 4; totals over all frames
  compare_bicubic: true

logger:
  print_freq: 20
  save_checkpoint_freq: 200
