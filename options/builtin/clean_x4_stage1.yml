# Stage 1 of the built-in weights builtin_clean_x4: a RelayLKVSR learns to undo bicubic downscaling.
# docs/builtin-weights.md lists the material and the commands.
name: builtin_clean_x4_stage1
model_type: VideoModel
scale: 4
manual_seed: 0

datasets:
  train:
    type: MixedDataset
    datasets:
      - name: footage
        type: VideoRecurrentTrainDataset
        weight: 35
        dataroot_gt: datasets/open/footage
        random_reverse: true
        <<: &clips {num_frame: 5, gt_size: 96, cache_data: true}
      - &photos
        name: photos
        type: PhotoClipRecurrentDataset
        weight: 50
        dataroot_gt: datasets/open/photos
        speed_range: [0.3, 8]
        still_prob: 0.06
        layer_range: [0, 1]
        downscale_range: [1, 2]
        <<: *clips
      - <<: *photos
        name: drawings
        weight: 15
        dataroot_gt: datasets/open/drawings
        downscale_range: [1, 1.3]
    batch_size_per_gpu: 6
    num_worker_per_gpu: 0
    schedule: # many short clips teach most; only long ones teach the network to collect detail over many frames
      long: {from_step: 1901, num_frame: 10, gt_size: 112, batch_size_per_gpu: 3}
      longer: {from_step: 3101, num_frame: 20, gt_size: 112, batch_size_per_gpu: 2}
  val:
    name: Bunny
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 2
    frames: [116, 131]
    num_worker_per_gpu: 0

network_g: {type: RelayLKVSR, num_feat: 96, num_block: 3, num_decoder_block: 4}

train:
  total_iter: 3400
  warmup_iter: 60
  losses:
    pixel: {type: PSNRLoss, eps: 1e-4}
  optim_g: {type: Muon, lr: 2e-3, weight_decay: 0.35}
  scheduler: {type: LinearLR, total_iter: 3400}

val: # only after the last step, so the best weights are the last ones
  compare_bicubic: true
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: true}

logger:
  print_freq: 50
  save_checkpoint_freq: 100
