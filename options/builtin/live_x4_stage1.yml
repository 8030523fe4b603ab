# Stage 1 of builtin_live_x4: stage 2 of the weights for x2 gets another last layer, and learns on.
# docs/builtin-weights.md lists the material and the commands.
base: live_x2_stage3.yml
name: builtin_live_x4_stage1
scale: 4
manual_seed: 1

datasets:
  train:
    dataroot_lq: datasets/open_encoded/x4
    gt_size: 160

network_g:
  scale: 4
  symmetric: true

path:
  strict_load_g: false

train:
  total_iter: 2800
  optim_g: {lr: 8e-4}
  scheduler: {total_iter: 2800}
