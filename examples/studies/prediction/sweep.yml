opt: examples/studies/prediction/options.yml
seeds: [0, 1, 2]
runs:
  - {name: prediction_none, network_g.hops: 0}
  - {name: prediction_pixwise}
