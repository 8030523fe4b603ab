# Stage 3 of builtin_live_x2: it learns on windows of longer compressed clips, without symmetry.
# docs/builtin-weights.md lists the material and the commands.
base: live_x2_stage1.yml
name: builtin_live_x2_stage3
accept: [long_average] # its results were measured with this ema_decay
manual_seed: 3

datasets:
  train:
    type: VideoTrainDataset
    dataroot_gt: datasets/open_encoded/gt
    dataroot_lq: datasets/open_encoded/x2
    num_frame: 5
    gt_size: 128
    batch_size_per_gpu: 8
    num_worker_per_gpu: 0

network_g:
  symmetric: false

path:
  pretrain_network_g: {stage: options/builtin/live_x2_stage2.yml}

train:
  total_iter: 1400
  warmup_iter: 40
  losses:
    structure: {type: SSIMLoss, loss_weight: 12} # beside the PSNR in dB
  optim_g: {lr: 3e-4, weight_decay: 0.05}
  scheduler: {total_iter: 1400}
