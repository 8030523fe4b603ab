# The built-in weights builtin_live_x4: those for x2 get another last layer, and learn on.
# docs/builtin-weights.md lists the material and the commands.
base: live_x2.yml
name: builtin_live_x4
scale: 4
manual_seed: 1

datasets:
  train:
    schedule:
      all: {from_step: 1, gt_size: 176} # for all parts of the mix: 44 pixels of LQ

network_g:
  scale: 4

path:
  pretrain_network_g: {stage: options/builtin/live_x2.yml}
  strict_load_g: false

train:
  total_iter: 2600
  optim_g: {lr: 1e-3}
  scheduler: {total_iter: 2600}
