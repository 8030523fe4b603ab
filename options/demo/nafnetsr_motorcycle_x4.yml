# A small NAFNetSR, each view separately, learns x4 super-resolution on a part of a stereo pair; another part is the
# validation set.
#   vsr data prepare motorcycle
#   python train.py -opt options/demo/nafnetsr_motorcycle_x4.yml
#   python test.py  -opt options/demo/nafnetsr_motorcycle_x4.yml
# nafssr_motorcycle_x4.yml differs only in the network, and shows the gain from the second view. Takes minutes on two
# CPU cores.
name: nafnetsr_motorcycle_x4
accept: [long_average] # its results were measured with this ema_decay
model_type: StereoModel
scale: 4
manual_seed: 0

datasets:
  train:
    name: MotorcycleTrain
    type: PairedStereoImageDataset
    dataroot_gt: datasets/motorcycle/train # rows above and below those of val; LQ is made from GT
    cache_data: true
    gt_size_h: 120
    gt_size_w: 360
    use_hflip: true
    flip_RGB: true # otherwise the network overfits to the colours of one image
    use_vflip: false # the validation set shows the same scene in the same orientation
    batch_size_per_gpu: 4
    num_worker_per_gpu: 0 # the samples are cached; a worker would only use a CPU core
  val:
    name: MotorcycleVal
    type: PairedStereoImageDataset
    dataroot_gt: datasets/motorcycle/val
    dataroot_disparity: datasets/motorcycle/disparity
    num_worker_per_gpu: 0

network_g:
  type: NAFNetSR
  local: {train_size: [30, 90]} # as in NAFSSR
  up_scale: 4
  width: 24
  num_blks: 6

train:
  total_iter: 500
  losses:
    pixel: {type: MSELoss, loss_weight: 1.0, reduction: mean}
  optim_g: {type: AdamW, lr: 2e-3, weight_decay: 0, betas: [0.9, 0.9]}
  scheduler: {type: TrueCosineAnnealingLR, T_max: 500, eta_min: 1e-7}
  clip_grad: {norm: 0.01}
  ema_decay: 0.99

val:
  val_freq: 250
  compare_bicubic: true
  metrics:
    psnr: {type: calculate_psnr}
    ssim: {type: calculate_skimage_ssim}
    disparity: {type: calculate_disparity_error}
    bad: {type: calculate_bad_disparity}
    warped: {type: calculate_warped_psnr}

logger:
  print_freq: 100
  save_checkpoint_freq: 250
