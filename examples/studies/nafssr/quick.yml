# A quick form of the study, on synthetic pairs and with BiPAM. Run examples/studies/material.py first.
opt: examples/studies/nafssr/quick_options.yml
seeds: [0, 1, 2]
runs:
  - {name: nafssr_alone, network_g: {type: NAFNetSR, up_scale: 2, width: 16, num_blks: 4, local: {train_size: [16, 64]}}}
  - {name: nafssr_scam}
  - {name: nafssr_bipam, network_g.fusion_block: BiPAM}
