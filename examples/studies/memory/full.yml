# The same question on REDS, with EDVR-M and its PCD, for a tenth of the recipe's steps.
opt: train/MemoryEDVR/pixpatch_pcd
seeds: [0, 1, 2]
runs:
  - {name: edvr_m_none, network_g.memory: {type: none}, val.draw_memory: 0}
  - {name: edvr_m_pixsim, network_g.memory: {type: pixsim}}
  - {name: edvr_m_pixwise_3, network_g.memory: {type: pixwise, crop: 3}}
  - {name: edvr_m_pixwise_5, network_g.memory: {type: pixwise, crop: 5}}
  - {name: edvr_m_pixpatch}
grid: {train.fraction: [0.1], train.fit_batch: [true]}
