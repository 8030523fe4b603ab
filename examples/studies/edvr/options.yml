# A small EDVR enlarges noisy grey frames four times. MemoryEDVR without a memory is an EDVR whose PCD can be off.
name: study_edvr
model_type: VideoModel
scale: 4
color: gray # in colour PCD is still 1.4 dB behind after 1,000 steps: its deeper path is slow to start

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
  num_in_ch: 1
  num_out_ch: 1
  num_feat: 16
  num_frame: 3
  deformable_groups: 2
  num_extract_block: 1
  num_reconstruct_block: 2
  with_pcd: false
  with_tsa: false
  memory: {type: none}

train:
  total_iter: 2000
  warmup_iter: 100
  losses:
    pixel: {type: MSELoss}
  optim_g: {type: Muon, lr: 4e-3, muon_parts: conv_first}
  scheduler: {type: LinearLR, total_iter: 2000}

val:
  val_freq: 500
  metrics:
    psnr: {type: calculate_psnr}

logger:
  print_freq: 100
  save_checkpoint_freq: 1000
