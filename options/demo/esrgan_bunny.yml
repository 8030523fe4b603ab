# ESRGAN's training in minutes: a small RRDBNet with a discriminator, from scratch, on frames of a clip.
#   python train.py -opt options/demo/esrgan_bunny.yml
# Without the perceptual loss, whose weights are a file of half a gigabyte: see
# options/train/RRDBNet/esrgan_x4_div2k.yml. 200 steps show that both networks train and what is saved; good images take
# a hundred times as many.
name: esrgan_bunny
accept: [long_average] # its results were measured with this ema_decay
model_type: VideoModel # also for image networks, which restore each frame separately
scale: 4
manual_seed: 0

datasets:
  train:
    name: BunnyTrain
    type: VideoRecurrentTrainDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 4 # 1280x720 -> 320x180
    frames: [0, 99] # of 132; without dataroot_lq LQ is made from GT by antialiased bicubic downscaling
    cache_data: true
    num_frame: 1
    gt_size: 64
    batch_size_per_gpu: 8
    num_worker_per_gpu: 0 # the samples are cached in memory
  val:
    name: BunnyVal
    type: VideoRecurrentTestDataset
    dataroot_gt: datasets/demo/bigbuckbunny.mp4
    gt_downscale: 4
    frames: [110, 131]
    num_worker_per_gpu: 0

network_g:
  type: RRDBNet
  num_in_ch: 3
  num_out_ch: 3
  scale: 4
  num_feat: 24
  num_block: 1
  num_grow_ch: 12

network_d: {type: UNetDiscriminatorSN, num_in_ch: 3, num_feat: 16}

train:
  total_iter: 200
  losses:
    pixel: {type: L1Loss, loss_weight: 1.0, reduction: mean}
    gan: {type: GANLoss, gan_type: vanilla, real_label_val: 1.0, fake_label_val: 0.0, loss_weight: 5e-3}
  relativistic: true
  optim_g: {type: Adam, lr: 2e-3, weight_decay: 0, betas: [0.9, 0.99]}
  optim_d: {type: Adam, lr: 1e-4, weight_decay: 0, betas: [0.9, 0.99]}
  scheduler: {type: MultiStepLR, milestones: [100, 150], gamma: 0.5}
  ema_decay: 0.98

val:
  val_freq: 100
  compare_bicubic: true
  metrics:
    psnr: {type: calculate_psnr, crop_border: 0, test_y_channel: false}

logger:
  print_freq: 20
  save_checkpoint_freq: 100
