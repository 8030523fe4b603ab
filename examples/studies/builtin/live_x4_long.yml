# Continues builtin_live_x4 without symmetry: torchrun --standalone --nproc_per_node=2 -m vsr train -opt THIS
base: ../../../options/builtin/live_x4.yml
name: live_x4_long
manual_seed: 5

network_g:
  symmetric: false

path:
  pretrain_network_g: builtin_live_x4
  strict_load_g: true

train:
  total_iter: 8400
  warmup_iter: 100
  optim_g: {lr: 7e-4}
  scheduler: {total_iter: 8400}
  ema_decay: 0.998
