# A small EDVR that does not align enlarges three noisy frames four times. They move by up to 2 pixels of LQ.
name: study_memory
model_type: VideoModel
scale: 4

datasets:
  train:
    type: VideoTrainDataset
    dataroot_gt: datasets/studies/clips/train
    degradations: &noisy
      - {type: Resize}
      - {type: Noise, noise_range: [20, 20], gaussian_noise_prob: 1, gray_noise_prob: 0}
    num_frame: 3
    gt_size: 64
    cache_data: true
    batch_size_per_gpu: 4
    num_worker_per_gpu: 0
  val:
    name: test
    type: VideoTestDataset
    dataroot_gt: datasets/studies/clips/test
    degradations: *noisy
    num_frame: 3
    cache_data: true
    num_worker_per_gpu: 0

network_g:
  type: MemoryEDVR
  num_feat: 16
  num_frame: 3
  deformable_groups: 2
  num_extract_block: 1
  num_reconstruct_block: 2
  with_pcd: false
  with_tsa: false
  memory: {type: none}

train:
  total_iter: 1000
  warmup_iter: 50
  losses:
    pixel: {type: MSELoss}
  optim_g: {type: Muon, lr: 8e-3}
  scheduler: {type: LinearLR, total_iter: 1000}

val:
  val_freq: 250
  metrics:
    psnr: {type: calculate_psnr}

logger:
  print_freq: 100
  save_checkpoint_freq: 500
