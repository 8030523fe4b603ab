# A small NAFSSR enlarges noisy stereo pairs twice. It trains on pairs with one disparity each, and is also measured on
# a real pair.
name: study_nafssr_quick
model_type: StereoModel
scale: 2

datasets:
  train:
    type: PairedStereoImageDataset
    dataroot_gt: datasets/studies/pairs/train
    dataroot_lq: datasets/studies/pairs_lq/train
    gt_size: [32, 128]
    flip_RGB: true
    cache_data: true
    batch_size_per_gpu: 4
    num_worker_per_gpu: 0
  val:
    name: test
    type: PairedStereoImageDataset
    dataroot_gt: datasets/studies/pairs/test
    dataroot_lq: datasets/studies/pairs_lq/test
    num_worker_per_gpu: 0
  val_2:
    name: real
    type: PairedStereoImageDataset
    dataroot_gt: datasets/studies/pairs/real
    dataroot_lq: datasets/studies/pairs_lq/real
    num_worker_per_gpu: 0

network_g:
  type: NAFSSR
  up_scale: 2
  width: 16
  num_blks: 4
  train_size: [1, 6, 16, 64]

train:
  total_iter: 1500
  warmup_iter: 75
  losses:
    pixel: {type: MSELoss}
  optim_g: {type: Muon, lr: 1.6e-2}
  scheduler: {type: LinearLR, total_iter: 1500}

val:
  val_freq: 375
  metrics:
    psnr: {type: calculate_psnr}

logger:
  print_freq: 100
  save_checkpoint_freq: 750
