# Each variant has the steps that it takes in about 20 minutes on one core of a Xeon at 2 GHz.
opt: examples/studies/nafssr/options.yml
seeds: [0, 1, 2]
test: true
runs:
  - name: kitti_alone
    network_g: {type: NAFNetSR, up_scale: 4, width: 32, num_blks: 8, local: {train_size: [24, 64]}}
    train.total_iter: 7000
  - name: kitti_scam
    network_g: {type: NAFSSR, up_scale: 4, width: 32, num_blks: 8, train_size: [1, 6, 24, 64]}
    train.total_iter: 3200
  - name: kitti_guided
