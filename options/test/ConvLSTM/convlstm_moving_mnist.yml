# ConvLSTM, ten frames to ten, tested on Moving MNIST.
# Weights: the best ones of options/train/ConvLSTM/convlstm_moving_mnist.yml, a run of the same name
name: ConvLSTM_MovingMNIST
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
  type: ConvLSTM
  num_in_ch: 1
  input_size: 10
  num_hidden: [128, 128, 128, 128]
  filter_size: 5
  patch_size: 4

val:
  batch_size: 16
  save_img: false # they would be 100,000 files
  metrics:
    mse: {type: calculate_frame_mse}
    mae: {type: calculate_frame_mae}
    psnr: {type: calculate_psnr}
