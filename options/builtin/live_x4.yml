# The built-in weights builtin_live_x4. This last stage is a longer run, without symmetry.
# docs/builtin-weights.md lists the material and the commands. We trained it in two processes, with half the batch each.
base: live_x4_stage1.yml
name: builtin_live_x4
manual_seed: 5

datasets:
  train:
    batch_size_per_gpu: 16

network_g:
  symmetric: false

path:
  pretrain_network_g: {stage: options/builtin/live_x4_stage1.yml}
  strict_load_g: true

train:
  total_iter: 8400
  warmup_iter: 100
  optim_g: {lr: 7e-4}
  scheduler: {total_iter: 8400}
  ema_decay: 0.998
