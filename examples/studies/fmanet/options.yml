# Stage 2 of a small FMA-Net, which deblurs frames and enlarges them four times. The losses are those of the recipe.
name: study_fmanet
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
  stage: 2

path:
  pretrain_network_g: {stage: examples/studies/fmanet/stage1.yml}
  strict_load_g: false # stage 1 has only Net^D

train:
  total_iter: 800
  warmup_iter: 40
  losses:
    output: {type: L1Loss}
    lr_warp: {type: L1Loss, loss_weight: 0.1}
    R_TA: {type: L1Loss, loss_weight: 0.1}
    recon: {type: L1Loss, loss_weight: 0.1}
    hr_warp: {type: L1Loss, loss_weight: 0.01}
    flow: {type: L1Loss, loss_weight: 1e-5}
    D_TA: {type: L1Loss, loss_weight: 0.01}
  optim_g: {type: Muon, lr: 4e-3}
  scheduler: {type: LinearLR, total_iter: 800}

val:
  val_freq: 200
  metrics:
    psnr: {type: calculate_psnr}

logger:
  print_freq: 100
  save_checkpoint_freq: 400
