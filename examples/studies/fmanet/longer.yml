# Is the time of stage 1 better spent on stage 2? Run the study first: the second variant shares its runs.
opt: examples/studies/fmanet/options.yml
seeds: [0, 1, 2]
all_stages: true
last_stage_only: [manual_seed, train.lr_mul] # so all runs share one stage 1
runs:
  - name: fmanet_longer
    path.pretrain_network_g: null
    train.total_iter: 2000
    train.scheduler.total_iter: 2000
    train.warmup_iter: 100
    val.val_freq: 1000
  - {name: fmanet_authors_rate, train.lr_mul: {degradation_learning_network: 0.0625}}
