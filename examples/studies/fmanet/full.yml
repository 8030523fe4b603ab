# The same question on REDS, for a tenth of the recipe's steps. Train stage 1 first: see README.md.
opt: train/FMANet/stage2_reds_x4
seeds: [0, 1, 2]
runs:
  - {name: fmanet_reds_no_stage1, path.pretrain_network_g: null, train.lr_mul.degradation_learning_network: 1}
  - {name: fmanet_reds_full_rate, train.lr_mul.degradation_learning_network: 1}
  - {name: fmanet_reds_authors_rate}
grid: {train.fraction: [0.1], train.fit_batch: [true]}
