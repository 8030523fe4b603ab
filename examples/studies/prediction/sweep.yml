opt: examples/studies/prediction/options.yml
seeds: [0, 1, 2]
runs:
  - {name: prediction_none, network_g.hops: 0, train.optim_g.lr: 8e-3} # each variant has its own tuned rate
  - {name: prediction_pixwise}
