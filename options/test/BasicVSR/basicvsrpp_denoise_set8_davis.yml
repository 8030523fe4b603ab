# BasicVSR++, denoising, on Set8 and DAVIS's test clips with Gaussian noise of sigma 50.
# Weights: vsr weights get basicvsrpp_denoise
name: BasicVSRPP_denoise_Set8_DAVIS
model_type: VideoModel
scale: 1

datasets:
  test_1:
    name: Set8
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/Set8
    degradations:
      - {type: Noise, gaussian_noise_prob: 1, gray_noise_prob: 0, noise_range: [50, 50], clip: false}
  test_2:
    name: DAVIS-test
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/DAVIS-test
    degradations:
      - {type: Noise, gaussian_noise_prob: 1, gray_noise_prob: 0, noise_range: [50, 50], clip: false}

network_g:
  type: BasicVSRPlusPlus
  mid_channels: 64
  num_blocks: 15
  is_low_res_input: false # propagates at a quarter of the size

path:
  pretrain_network_g: experiments/pretrained_models/basicvsr_plusplus_denoise-28f6920c.pth

val:
  chunk: 0 # as published: whole clips
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}
    ssim: {type: calculate_ssim, crop_border: 0, test_y_channel: false}
