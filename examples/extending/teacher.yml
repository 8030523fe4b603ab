name: teacher
model_type: ImageModel
scale: 1
imports: [my_lab.feature_net]
network_g: {type: FeatureNet, width: 64}
datasets:
  train: {type: PairedImageDataset, dataroot_gt: photos/train, dataroot_lq: noisy/train, gt_size: 32}
  val: {type: PairedImageDataset, dataroot_gt: photos/val, dataroot_lq: noisy/val}
train: {total_iter: 2000, optim_g: {type: Adam, lr: 1e-3}, losses: {pixel: {type: L1Loss}}}
val: {val_freq: 200, metrics: {psnr: {type: calculate_psnr}}}
