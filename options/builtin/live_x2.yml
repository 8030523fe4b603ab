# The built-in weights builtin_live_x2. This last stage is a longer run, on larger batches.
# docs/builtin-weights.md lists the material and the commands. We trained it in two processes, with half the batch each.
base: live_x2_stage3.yml
name: builtin_live_x2
manual_seed: 4

datasets:
  train:
    batch_size_per_gpu: 16

path:
  pretrain_network_g: {stage: options/builtin/live_x2_stage3.yml}

train:
  total_iter: 8400
  warmup_iter: 100
  optim_g: {lr: 7e-4}
  scheduler: {total_iter: 8400}
  ema_decay: 0.998
