# Stage 1 of a small FMA-Net: Net^D learns how the frames were blurred and reduced. All runs of the study share it.
name: study_fmanet_stage1
model_type: FMANetModel
scale: 4

datasets:
  train:
    type: FMANetDataset
    dataroot_gt: datasets/studies/motion/train
    dataroot_lq: datasets/studies/motion_lq/train
    find_flow: true
    num_frame: 3
    gt_size: 64
    cache_data: true
    batch_size_per_gpu: 4
    num_worker_per_gpu: 0
  val:
    name: test
    type: FMANetTestDataset
    dataroot_gt: datasets/studies/motion/test
    dataroot_lq: datasets/studies/motion_lq/test
    num_frame: 3
    padding: drop
    gt_frames: all
    cache_data: true
    num_worker_per_gpu: 0

network_g:
  type: FMANet
  dim: 24
  ds_kernel_size: 12
  us_kernel_size: 5
  num_RDB: 2
  growth_rate: 8
  num_dense_layer: 2
  num_flow: 8
  num_FRMA: 2
  num_transformer_block: 1
  num_heads: 2
  scale: 4
  num_seq: 3
  stage: 1

train:
  total_iter: 3000
  warmup_iter: 150
  losses:
    recon: {type: L1Loss}
    hr_warp: {type: L1Loss, loss_weight: 0.1}
    flow: {type: L1Loss, loss_weight: 1e-4}
    D_TA: {type: L1Loss, loss_weight: 0.1}
  optim_g: {type: Muon, lr: 4e-3}
  scheduler: {type: LinearLR, total_iter: 3000}

val:
  val_freq: 750
  metrics:
    psnr: {type: calculate_psnr}

logger:
  print_freq: 100
  save_checkpoint_freq: 750
