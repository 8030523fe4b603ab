opt: examples/studies/prediction/options.yml
seeds: [0, 1, 2]
runs:
  - {name: prediction_none, network_g.hops: 0, train.optim_g.lr: 8e-3} # each variant has its own tuned rate
  - {name: prediction_pixwise}
  - {name: prediction_motion, network_g.hops: 0, network_g.motion: 5} # no memory, but it sees the last motion
