# RealBasicVSR, x2, real-world videos, REDS: stage 2 of two, with GAN.
# Batch: 8, 8 processes x 1: torchrun --standalone --nproc_per_node=8 train.py -opt THIS
# Before: options/train/RealBasicVSR/realbasicvsr_wogan_x2_reds.yml, starts from its final weights
# Expected: no published results for x2
# Loss: L1 of the restored and of the cleaned frames, perceptual loss (VGG) and GAN loss, each a mean over all values
# GPU-hours: not published
# Data: vsr data prepare reds --root datasets/REDS
base: realbasicvsr_reds.yml
name: RealBasicVSR_x2_REDS
scale: 2

datasets:
  train:
    gt_size: 128
  val:
    dataroot_lq: null # made from GT

network_g:
  scale: 2

path:
  pretrain_network_g: {stage: options/train/RealBasicVSR/realbasicvsr_wogan_x2_reds.yml}
