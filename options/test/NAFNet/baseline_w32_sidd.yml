# Baseline, width 32, on SIDD.
# Weights: NAFNet's page has the link to Baseline-SIDD-width32.pth; it goes into experiments/pretrained_models/
base: baseline_w64_sidd.yml
name: Baseline_w32_SIDD

network_g:
  width: 32
  dw_expand: 1

path:
  pretrain_network_g: experiments/pretrained_models/Baseline-SIDD-width32.pth
