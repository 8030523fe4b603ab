opt: examples/studies/fmanet/options.yml
seeds: [0, 1, 2]
all_stages: true
last_stage_only: [manual_seed, train.lr_mul] # so all runs share one stage 1
runs:
  - {name: fmanet_no_stage1, path.pretrain_network_g: null}
  - {name: fmanet_full_rate}
  - {name: fmanet_authors_rate, train.lr_mul: {degradation_learning_network: 0.0625}}
