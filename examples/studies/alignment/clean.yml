# The best three variants of sweep.yml and its baseline, without noise.
opt: examples/studies/alignment/clean_options.yml
seeds: [0, 1, 2]
test: true
runs:
  - name: clean_none
  - name: clean_guided
    network_g.with_pcd: true
    network_g.flow_guided: true
    train.total_iter: 2100
  - name: clean_guided_tsa
    network_g.with_pcd: true
    network_g.flow_guided: true
    network_g.with_tsa: true
    train.total_iter: 1800
  - name: clean_guided_pixpatch
    network_g.with_pcd: true
    network_g.flow_guided: true
    network_g.memory: {type: pixpatch}
    train.total_iter: 1650
