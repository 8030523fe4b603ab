# DnCNN, grey images with Gaussian noise of sigma 25, on Set12 and BSD68.
# Weights: vsr weights get dncnn_25
name: DnCNN_25
model_type: ImageModel
scale: 1
color: gray

datasets:
  test_1:
    name: Set12
    type: PairedImageDataset
    dataroot_gt: datasets/Set12
    degradations: # seed: the very noise of KAIR's test
      - {type: Noise, gaussian_noise_prob: 1, noise_range: [25, 25], clip: false, seed: 0}
  test_2:
    name: BSD68
    type: PairedImageDataset
    dataroot_gt: datasets/BSD68
    degradations:
      - {type: Noise, gaussian_noise_prob: 1, noise_range: [25, 25], clip: false, seed: 0}

network_g:
  type: DnCNN
  in_nc: 1
  out_nc: 1
  nc: 64
  nb: 17
  act_mode: R # batch normalisation is merged into the published weights

path:
  pretrain_network_g: experiments/pretrained_models/dncnn_25.pth

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0}
    ssim: {type: calculate_ssim, crop_border: 0}
