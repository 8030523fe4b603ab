"""Small, complete option files in the dialects of other programs."""

EDVR_2019 = """\
name: edvr
use_tb_logger: true
model: VideoSR_base
distortion: sr
scale: 4
gpu_ids: [0, 1]
datasets:
  train: {mode: REDS, border_mode: false, dataroot_GT: gt, dataroot_LQ: lq, cache_keys: meta_info.pkl, N_frames: 5,
    use_shuffle: true, n_workers: 3, batch_size: 32, GT_size: 256, LQ_size: 256, use_flip: true, color: RGB}
  val: {mode: video_test, dataroot_GT: a, dataroot_LQ: b, N_frames: 5, padding: new_info}
network_G: {which_model_G: EDVR, nf: 64, nframes: 5, back_RBs: 10, predeblur: true, HR_in: true, w_TSA: true}
path: {pretrain_model_G: ~, strict_load: true}
train: {lr_G: 4e-4, lr_scheme: CosineAnnealingLR_Restart, beta1: 0.9, beta2: 0.99, niter: 300, ft_tsa_only: 1,
  T_period: [100, 200], restarts: [100], restart_weights: [0.5], eta_min: 1e-7, pixel_criterion: cb, pixel_weight: 1.0,
  val_freq: 50, manual_seed: 3}
"""
ESRGAN_2019 = """\
name: esrgan
model: srgan
scale: 4
gpu_ids: [0]
datasets:
  train: {mode: LQGT, dataroot_GT: a, dataroot_LQ: b, subset_file: ~, n_workers: 6, batch_size: 16, GT_size: 128}
network_G: {which_model_G: RRDBNet, in_nc: 3, out_nc: 3, nf: 64, nb: 23, upscale: 4, mode: CNA, norm_type: ~}
network_D: {which_model_D: discriminator_vgg_128, in_nc: 3, nf: 64}
train: {lr_G: 1e-4, beta1_G: 0.9, lr_D: 1e-4, beta1_D: 0.9, beta2_D: 0.99, lr_scheme: MultiStepLR, niter: 400,
  lr_steps: [50, 100], lr_gamma: 0.5, pixel_criterion: l1, pixel_weight: 1e-2, feature_criterion: l1,
  feature_weight: 1, gan_type: ragan, gan_weight: 5e-3, D_update_ratio: 1}
"""
HAT = """\
name: hat
model_type: HATModel
scale: 4
num_gpu: 2
tile: {tile_size: 256, tile_pad: 32}
datasets:
  train: {type: ImageNetPairedDataset, dataroot_gt: gt, gt_size: 64, batch_size_per_gpu: 4, mean: ~,
    io_backend: {type: memcached, client_cfg: a.conf}}
network_g: {type: MSRResNet}
train: {total_iter: 9, optim_g: {type: Adam, lr: 1e-4}, pixel_opt: {type: L1Loss, loss_weight: 2.0},
  mixing_augs: {mixup: true, mixup_beta: 1.2, use_identity: true}}
val: {save_img: true, pbar: true}
"""
NAFSSR = """\
name: nafssr
model_type: ImageRestorationModel
scale: 4
datasets:
  train: {type: PairedStereoImageDataset, dataroot_gt: gt, gt_size_h: 120, gt_size_w: 360, flip_LR: false}
  val: {type: PairedStereoImageDataset, dataroot_gt: val}
network_g: {type: NAFSSR, up_scale: 4}
train: {total_iter: 9, optim_g: {type: AdamW, lr: 3e-3}, pixel_opt: {type: MSELoss}, mixup: true}
val: {grids: true, crop_size_h: 256, crop_size_w: 512, metrics: {ssim: {type: calculate_ssim, crop_border: 0}}}
"""
REALESRGAN = """\
name: realesrgan
model_type: RealESRGANModel
scale: 4
l1_gt_usm: true
percep_gt_usm: false
high_order_degradation: true
resize_prob: [0.2, 0.7, 0.1]
gray_noise_prob: 0.4
jpeg_range: [30, 95]
second_blur_prob: 0.8
gray_noise_prob2: 0.3
gt_size: 256
queue_size: 180
datasets:
  train: {type: RealESRGANDataset, dataroot_gt: gt, meta_info: list.txt, sinc_prob: 0.1, final_sinc_prob: 0.8}
network_g: {type: RRDBNet}
train: {total_iter: 9, optim_g: {type: Adam, lr: 1e-4}, pixel_opt: {type: L1Loss}}
"""
CFG = """\
[experiment]
seed = 1234
[training]
dataset_path = ./REDS
save_dir = ./out
nThreads = 1
batch_size = 8
lr = 0.0002
num_epochs = 400
save_train_img = True
patch_size = 256
scale = 4
stage = 1
num_seq = 3
lr_warping_loss_weight = 0.1
hr_warping_loss_weight = 0.1
flow_loss_weight = 0.0001
D_TA_loss_weight = 0.1
R_TA_loss_weight = 0.1
Net_D_weight = 0.1
[validation]
val_period = 1
"""
