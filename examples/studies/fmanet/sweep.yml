opt: examples/studies/fmanet/options.yml
seeds: [0, 1, 2]
runs:
  - {name: fmanet_no_stage1, path.pretrain_network_g: null}
  - {name: fmanet_full_rate}
  - {name: fmanet_authors_rate, train.lr_mul: {degradation_learning_network: 0.0625}}
