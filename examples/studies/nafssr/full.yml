# The variants of quick.yml on Flickr1024, with NAFSSR-T and without noise, for a tenth of the recipe's steps.
opt: train/NAFSSR/nafssr_t_x2
seeds: [0, 1, 2]
runs:
  - name: nafssr_t_alone
    network_g: {type: NAFNetSR, up_scale: 2, width: 48, num_blks: 16, local: {train_size: [30, 90]}}
  - {name: nafssr_t_scam}
  - {name: nafssr_t_bipam, network_g.fusion_block: BiPAM}
grid: {train.fraction: [0.1], train.fit_batch: [true]}
