# Each variant has the steps that it takes in about nine minutes on one core of an EPYC.
opt: examples/studies/alignment/options.yml
seeds: [0, 1, 2]
test: true
runs:
  - name: alignment_none
  - name: alignment_one_frame
    network_g.num_frame: 1
    datasets.train.num_frame: 1
    datasets.val.num_frame: 1
    datasets.test.num_frame: 1
    train.total_iter: 4950
  - name: alignment_pcd
    network_g.with_pcd: true
    train.total_iter: 2200
  - name: alignment_guided
    network_g.with_pcd: true
    network_g.flow_guided: true
    train.total_iter: 2100
  - name: alignment_guided_tsa
    network_g.with_pcd: true
    network_g.flow_guided: true
    network_g.with_tsa: true
    train.total_iter: 1800
  - name: alignment_pixsim
    network_g.memory: {type: pixsim}
    train.total_iter: 4000
  - name: alignment_pixwise
    network_g.memory: {type: pixwise, crop: 3}
    train.total_iter: 3700
  - name: alignment_pixpatch
    network_g.memory: {type: pixpatch}
    train.total_iter: 2950
  - name: alignment_guided_pixpatch
    network_g.with_pcd: true
    network_g.flow_guided: true
    network_g.memory: {type: pixpatch}
    train.total_iter: 1650
