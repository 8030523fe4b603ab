# Each variant has its own tuned rate, and the steps that it takes in about four minutes on one core of a Xeon at 2 GHz.
opt: examples/studies/prediction/options.yml
seeds: [0, 1, 2]
test: true
runs:
  - name: davis_stacked # no memory, but the same frames
    network_g.hops: 0
    network_g.stack_frames: true
    train.total_iter: 4000
  - name: davis_pixsim
  - name: davis_pixwise
    network_g.read: pixwise
    train.channels_last: false # no faster with this read
    train.total_iter: 1200
  - name: davis_convlstm
    network_g: {type: ConvLSTM, input_size: 3, num_hidden: [32], filter_size: 3, patch_size: 2}
    train.total_iter: 4800
    train.optim_g.lr: 1.6e-2
  - name: davis_simvp
    network_g: {type: SimVP, input_size: 3, hid_S: 16, hid_T: 32, N_S: 2, N_T: 2}
    train.total_iter: 1550
    train.optim_g.lr: 1.6e-2
