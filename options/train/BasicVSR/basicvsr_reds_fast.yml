# BasicVSR, x4, REDS, with Muon: not the published training.
# Batch: 8, 2 processes x 4: torchrun --standalone --nproc_per_node=2 train.py -opt THIS
# Before: pretrained SpyNet: vsr weights get spynet_sintel_final (or spynet_basicvsr, from a package)
# Expected: no results at this size. A small BasicVSR reached Adam's PSNR in 40% of the steps
#   (benchmarks/RESULTS.md)
# Loss: Charbonnier, mean over all values
# GPU-hours: not measured
# Data: vsr data prepare reds --root datasets/REDS
# The rate is the recipe's: on small networks Muon's best rate was Adam's. The steps are half of the recipe's.
base: basicvsr_reds.yml
name: BasicVSR_x4_REDS_fast

train:
  total_iter: 150000
  warmup_iter: 7500
  optim_g: {type: Muon, lr: 2e-4, adamw_parts: [spynet]} # Muon was only measured from random weights
  scheduler: {type: LinearLR, total_iter: 150000}
