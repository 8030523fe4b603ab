# Gives the result of live_x2_long.yml a last layer for x4, and trains it on, with the same command.
base: live_x2_long.yml
name: live_x4_long
scale: 4
manual_seed: 5

datasets:
  train:
    dataroot_lq: datasets/open_encoded/x4
    gt_size: 160

network_g:
  scale: 4

path:
  pretrain_network_g: {stage: examples/studies/builtin/live_x2_long.yml}
  strict_load_g: false
