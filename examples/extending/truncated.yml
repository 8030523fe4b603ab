name: truncated
model_type: TruncatedModel
scale: 4
imports: [my_lab.one_way, my_lab.truncated]
truncation: {frames: 5}
network_g: {type: OneWaySR}
datasets:
  train: {type: VideoRecurrentTrainDataset, dataroot_gt: clips/train, num_frame: 30, gt_size: 64}
  val: {type: VideoRecurrentTestDataset, dataroot_gt: clips/val}
train: {total_iter: 2000, optim_g: {type: Adam, lr: 2e-4}, losses: {pixel: {type: CharbonnierLoss}}}
val: {val_freq: 200, metrics: {psnr: {type: calculate_psnr}}}
