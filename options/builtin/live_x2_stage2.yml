# Stage 2 of the built-in weights for live action: a longer run, on larger crops and batches.
base: live_x2_stage1.yml
name: builtin_live_x2_stage2
manual_seed: 2

datasets:
  train:
    batch_size_per_gpu: 8
    schedule:
      all: {from_step: 1, gt_size: 128} # for all parts of the mix

path:
  pretrain_network_g: {stage: options/builtin/live_x2_stage1.yml}

train:
  total_iter: 15000
  optim_g: {lr: 8e-4, weight_decay: 0.08}
  scheduler: {total_iter: 15000}
