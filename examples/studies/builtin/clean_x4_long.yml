# Continues builtin_clean_x4 for about 14 core-hours: torchrun --standalone --nproc_per_node=2 -m vsr train -opt THIS
base: ../../../options/builtin/clean_x4.yml
name: clean_x4_long
manual_seed: 1

datasets:
  train:
    schedule:
      long: {from_step: 1, num_frame: 10, gt_size: 128, batch_size_per_gpu: 2}
      longer: {from_step: 7001, num_frame: 20, gt_size: 112, batch_size_per_gpu: 2}

path:
  pretrain_network_g: builtin_clean_x4

train:
  total_iter: 8000
  warmup_iter: 100
  optim_g: {lr: 1.2e-3, weight_decay: 0.2}
  scheduler: {total_iter: 8000}
  ema_decay: 0.995 # gives usable weights before the rate has fallen
