# Trains the classes in my_lab. In this folder: PYTHONPATH=. vsr train -opt edge.yml
name: EdgeSR_x2
model_type: EdgeModel
scale: 2
manual_seed: 0
imports: [my_lab.edge_arch, my_lab.noisy_pair_dataset, my_lab.edge_model]
datasets:
  train:
    name: DIV2K
    type: NoisyPairDataset
    dataroot_gt: datasets/gt
    dataroot_lq: datasets/lq
    sigma: 5
    io_backend: {type: disk}
    gt_size: 128
    use_hflip: true
    use_rot: true
    batch_size_per_gpu: 16
    num_worker_per_gpu: 4
  val:
    name: Set5
    type: NoisyPairDataset
    dataroot_gt: datasets/val_gt
    dataroot_lq: datasets/val_lq
    io_backend: {type: disk}
network_g: {type: EdgeSR, num_feat: 64, num_block: 16, upscale: 2}
edge_weight: 0.2
train:
  ema_decay: 0.999
  optim_g: {type: Adam, lr: 2e-4, weight_decay: 0, betas: [0.9, 0.99]}
  scheduler: {type: MultiStepLR, milestones: [250000], gamma: 0.5}
  total_iter: 500000
  pixel_opt: {type: L1Loss, loss_weight: 1.0, reduction: mean}
val:
  val_freq: 5000
  save_img: false
  metrics:
    psnr: {type: calculate_psnr, crop_border: 2, test_y_channel: true}
logger: {print_freq: 100, save_checkpoint_freq: 5000, use_tb_logger: true}
