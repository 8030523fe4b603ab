# A small NAFNet removes blur and noise from photos.
name: study_nafnet
model_type: ImageModel
scale: 1

datasets:
  train:
    type: PairedImageDataset
    dataroot_gt: datasets/studies/photos/train
    degradations: &blurred
      - {type: RandomBlur, blur_kernel_size: 11, blur_sigma: [1, 2], sinc_prob: 0}
      - {type: Noise, noise_range: [5, 5], gaussian_noise_prob: 1, gray_noise_prob: 0}
    gt_size: 48
    dataset_enlarge_ratio: 20
    cache_data: true
    batch_size_per_gpu: 4
    num_worker_per_gpu: 0
  val:
    name: test
    type: PairedImageDataset
    dataroot_gt: datasets/studies/photos/test
    degradations: *blurred
    num_worker_per_gpu: 0

network_g:
  type: NAFNet
  width: 16
  enc_blk_nums: [1, 1]
  dec_blk_nums: [1, 1]
  local: {train_size: [48, 48]}

train:
  total_iter: 4000
  warmup_iter: 200
  losses:
    pixel: {type: PSNRLoss}
  optim_g: {type: Muon, lr: 3e-3}
  scheduler: {type: LinearLR, total_iter: 4000}

val:
  val_freq: 1000
  metrics:
    psnr: {type: calculate_psnr}

logger:
  print_freq: 100
  save_checkpoint_freq: 1000
