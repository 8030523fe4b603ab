# The same question on REDS, with EDVR-M. Each variant trains in one stage, for a tenth of the recipe's steps.
opt: train/MemoryEDVR/pixpatch_pcd
seeds: [0, 1, 2]
runs:
  - {name: reds_none, network_g.with_pcd: false, network_g.memory: {type: none}}
  - name: reds_one_frame
    network_g.with_pcd: false
    network_g.memory: {type: none}
    network_g.num_frame: 1
    datasets.train.num_frame: 1
    datasets.val.num_frame: 1
  - {name: reds_pcd, network_g.memory: {type: none}}
  - {name: reds_guided, network_g.flow_guided: true, network_g.memory: {type: none}}
  - {name: reds_guided_tsa, network_g.flow_guided: true, network_g.with_tsa: true, network_g.memory: {type: none}}
  - {name: reds_pixsim, network_g.with_pcd: false, network_g.memory: {type: pixsim}}
  - {name: reds_pixwise, network_g.with_pcd: false, network_g.memory: {type: pixwise, crop: 3}}
  - {name: reds_pixpatch, network_g.with_pcd: false}
  - {name: reds_guided_pixpatch, network_g.flow_guided: true}
grid: {train.fraction: [0.1], train.fit_batch: [true], val.draw_memory: [0]}
