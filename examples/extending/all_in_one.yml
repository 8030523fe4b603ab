name: all_in_one
model_type: ImageModel
scale: 1
imports: [my_lab.feature_net, my_lab.all_in_one]
network_g: {type: FeatureNet, width: 32}
datasets:
  train:
    type: MixedDataset
    label: task
    datasets:
      - {type: PairedImageDataset, weight: 1, dataroot_gt: photos/train, dataroot_lq: noisy/train, gt_size: 32}
      - {type: PairedImageDataset, weight: 2, dataroot_gt: photos/train, dataroot_lq: blurred/train, gt_size: 32}
    batch_size_per_gpu: 8
  val_noise: {type: PairedImageDataset, dataroot_gt: photos/val, dataroot_lq: noisy/val}
  val_blur: {type: PairedImageDataset, dataroot_gt: photos/val, dataroot_lq: blurred/val}
train:
  total_iter: 2000
  optim_g: {type: Adam, lr: 1e-3}
  losses: {pixel: {type: TaskLoss, weights: {noise: 1.0, blur: 0.5}}}
val: {val_freq: 200, metrics: {psnr: {type: calculate_psnr}}, best: {set: [val_noise, val_blur]}}
