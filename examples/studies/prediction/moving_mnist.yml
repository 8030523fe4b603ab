# Each variant has its own tuned rate, and the steps that it takes in about six minutes on one core of a Xeon at 2 GHz.
opt: examples/studies/prediction/moving_mnist_options.yml
seeds: [0, 1, 2]
test: true
runs:
  - name: digits_stacked
    network_g.hops: 0
    network_g.stack_frames: true
    train.total_iter: 2600
    train.optim_g.lr: 4e-3
  - name: digits_pixsim
  - name: digits_pixwise
    network_g.read: pixwise
    train.total_iter: 1100
    train.optim_g.lr: 4e-3
  - name: digits_convlstm
    network_g: {type: ConvLSTM, num_in_ch: 1, num_hidden: [32, 32], filter_size: 3, patch_size: 4}
    datasets.train.frames_ahead: 10
    prediction: {scheduled_sampling: 770, loss_on_inputs: true}
    train.total_iter: 1150
    train.optim_g.lr: 3.2e-2
  - name: digits_simvp
    network_g: {type: SimVP, num_in_ch: 1, hid_S: 8, hid_T: 64, N_S: 4, N_T: 3}
    datasets.train.frames_ahead: 10
    train.total_iter: 1500
    train.optim_g.lr: 3.2e-2
