name: without_gt
model_type: NeighbourModel
scale: 1
imports: [my_lab.without_gt]
network_g: {type: NAFNet, width: 16, enc_blk_nums: [1], middle_blk_num: 1, dec_blk_nums: [1]}
datasets:
  train: {type: PairedImageDataset, dataroot_lq: noisy/train, gt_size: 32, batch_size_per_gpu: 8}
  val: {type: PairedImageDataset, dataroot_lq: noisy/val}
train: {total_iter: 2000, optim_g: {type: Adam, lr: 1e-3}}
val: {val_freq: 200}
