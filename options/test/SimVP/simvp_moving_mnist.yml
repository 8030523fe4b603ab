# SimVP, ten frames to ten, tested on Moving MNIST.
# Weights: the best ones of options/train/SimVP/simvp_moving_mnist.yml, a run of the same name
name: SimVP_MovingMNIST
model_type: PredictionModel
color: gray

datasets:
  test:
    name: MovingMNIST-test
    type: MovingMNISTDataset
    dataroot: datasets/moving_mnist
    partition: test
    input_size: 10
    frames_ahead: 10

network_g:
  type: SimVP
  num_in_ch: 1
  input_size: 10
  hid_S: 64
  hid_T: 512
  N_S: 4
  N_T: 8

val:
  batch_size: 16
  save_img: false # they would be 100,000 files
  metrics:
    mse: {type: calculate_frame_mse}
    mae: {type: calculate_frame_mae}
    psnr: {type: calculate_psnr}
