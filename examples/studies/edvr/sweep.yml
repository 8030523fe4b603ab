opt: examples/studies/edvr/options.yml
seeds: [0, 1, 2]
baseline: edvr_not_aligned
runs:
  - {name: edvr_one_frame, network_g.num_frame: 1, datasets.train.num_frame: 1, datasets.val.num_frame: 1}
  - {name: edvr_not_aligned}
  - {name: edvr_pcd, network_g.with_pcd: true}
  - {name: edvr_pcd_tsa, network_g.with_pcd: true, network_g.with_tsa: true}
