# The same question on REDS, for a tenth of the recipe's steps.
opt: train/FMANet/stage2_reds_x4
seeds: [0, 1, 2]
all_stages: true
last_stage_only: [manual_seed, train.lr_mul] # so all runs share one stage 1
runs:
  - {name: fmanet_reds_no_stage1, path.pretrain_network_g: null, train.lr_mul.degradation_learning_network: 1}
  - {name: fmanet_reds_full_rate, train.lr_mul.degradation_learning_network: 1}
  - {name: fmanet_reds_authors_rate}
grid: {train.fraction: [0.1], train.fit_batch: [true]}
