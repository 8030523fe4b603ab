# Continues builtin_live_x2: torchrun --standalone --nproc_per_node=2 -m vsr train -opt THIS
base: ../../../options/builtin/live_x2.yml
name: live_x2_long
manual_seed: 4

path:
  pretrain_network_g: builtin_live_x2

train:
  total_iter: 8400
  warmup_iter: 100
  optim_g: {lr: 7e-4}
  scheduler: {total_iter: 8400}
  ema_decay: 0.998
