# FastDVDnet, denoising, on Set8 and DAVIS's test clips with Gaussian noise of sigma 30; the network takes sigma.
# Weights: model.pth of github.com/m-tassano/fastdvdnet, renamed to fastdvdnet_model.pth
name: FastDVDnet_Set8_DAVIS
model_type: VideoModel
scale: 1

datasets:
  test_1:
    name: Set8
    type: VideoTestDataset
    dataroot_gt: datasets/Set8
    num_frame: 5
    padding: reflection
    degradations:
      - {type: Noise, gaussian_noise_prob: 1, gray_noise_prob: 0, noise_range: [30, 30], clip: false, extra: noise_map}
  test_2:
    name: DAVIS-test
    type: VideoTestDataset
    dataroot_gt: datasets/DAVIS-test
    num_frame: 5
    padding: reflection
    degradations:
      - {type: Noise, gaussian_noise_prob: 1, gray_noise_prob: 0, noise_range: [30, 30], clip: false, extra: noise_map}

network_g:
  type: FastDVDnet
  num_feat: 32

path:
  pretrain_network_g: experiments/pretrained_models/fastdvdnet_model.pth

val:
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
