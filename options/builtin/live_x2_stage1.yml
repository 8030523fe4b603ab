# Stage 1 of the built-in weights for live action: a symmetric LKVSR learns on windows that pass through real codecs.
# docs/builtin-weights.md lists the material and the commands.
name: builtin_live_x2_stage1
model_type: VideoModel
scale: 2
manual_seed: 0

datasets:
  train:
    type: MixedDataset
    datasets:
      - name: footage
        type: VideoTrainDataset
        weight: 22
        dataroot_gt: datasets/open/footage
        random_reverse: true
        <<: &windows {num_frame: 5, gt_size: 96, cache_data: true}
        degradations: &degradations
          - {type: Resize, mode: [antialiased, area, lanczos]}
          - {type: MPEG2, quantiser: [2, 10], prob: 0.04}
          - {type: JPEG, jpeg_range: [50, 98], prob: 0.05}
          - {type: VideoCompression, crf_range: [12, 34], prob: 0.9}
      - &photos
        name: photos
        type: PhotoClipDataset
        weight: 68
        dataroot_gt: datasets/open/photos
        speed_range: [0.2, 12]
        still_prob: 0.2
        layer_range: [0, 1]
        cut_prob: 0.04
        downscale_range: [1, 1.6]
        <<: *windows
        degradations: *degradations
      - <<: *photos
        name: drawings
        weight: 10
        dataroot_gt: datasets/open/drawings
        downscale_range: [1, 1.2]
    batch_size_per_gpu: 5
    num_worker_per_gpu: 0
  val:
    name: BunnyCRF23
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 2
    frames: [116, 131]
    degradations: [{type: Resize}, {type: VideoCompression, crf_range: [23, 23]}]
    num_worker_per_gpu: 0

network_g: {type: LKVSR, num_feat: 48, num_block: 8, num_frame: 5, scale: 2, symmetric: true}

train:
  total_iter: 5600
  warmup_iter: 100
  losses:
    pixel: {type: PSNRLoss, eps: 1e-4}
  optim_g: {type: Muon, lr: 1.3e-3, weight_decay: 0.2}
  scheduler: {type: LinearLR, total_iter: 5600}
  ema_decay: 0.995

val: # only after the last step, so the best weights are the last ones
  compare_bicubic: true
  metrics:
    psnr: {type: calculate_psnr}

logger:
  print_freq: 100
  save_checkpoint_freq: 500
