# EDVR-M, x4, REDS, with TSA, in one stage and with Muon: not the published training.
# Batch: 32, 8 processes x 4: torchrun --standalone --nproc_per_node=8 train.py -opt THIS
# Before: none
# Expected: no results at this size. A small EDVR reached Adam's PSNR in 70% of the steps
#   (benchmarks/RESULTS.md)
# Loss: Charbonnier, summed over one process's batch, as in the recipe. This factor has no effect on Muon.
# GPU-hours: not measured
# Data: vsr data prepare reds --root datasets/REDS
# The rate is the recipe's: on small networks Muon's best rate was Adam's. The steps are three quarters of one stage.
base: edvr_m_x4_reds_wotsa.yml
name: EDVR_M_x4_REDS_fast

network_g:
  with_tsa: true

train:
  total_iter: 450000
  warmup_iter: 22500
  optim_g: {type: Muon, lr: 4e-4}
  scheduler: {type: LinearLR, total_iter: 450000}
