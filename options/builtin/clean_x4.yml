# The built-in weights builtin_clean_x4. This last stage is a longer run, on longer clips and larger crops.
# docs/builtin-weights.md lists the material and the commands. We trained it in two processes, with half the batch each.
base: clean_x4_stage1.yml
name: builtin_clean_x4
manual_seed: 1

datasets:
  train:
    schedule:
      long: {from_step: 1, num_frame: 10, gt_size: 128, batch_size_per_gpu: 4}
      longer: {from_step: 7001, num_frame: 20, gt_size: 112, batch_size_per_gpu: 4}

path:
  pretrain_network_g: {stage: options/builtin/clean_x4_stage1.yml}

train:
  total_iter: 8000
  warmup_iter: 100
  optim_g: {lr: 1.2e-3, weight_decay: 0.2}
  scheduler: {total_iter: 8000}
  ema_decay: 0.995 # gives usable weights before the rate has fallen
