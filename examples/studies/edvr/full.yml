# The same question on REDS, with EDVR-M. Each variant trains in one stage, for a tenth of the recipe's steps.
opt: train/EDVR/edvr_m_x4_reds_wotsa
seeds: [0, 1, 2]
baseline: edvr_m_not_aligned
runs:
  - name: edvr_m_one_frame
    network_g: {type: MemoryEDVR, num_frame: 1, with_pcd: false, with_tsa: false, memory: none}
    datasets.train.num_frame: 1
    datasets.val.num_frame: 1
  - name: edvr_m_not_aligned
    network_g: {type: MemoryEDVR, with_pcd: false, with_tsa: false, memory: none}
  - {name: edvr_m_pcd}
  - {name: edvr_m_pcd_tsa, network_g.with_tsa: true}
grid: {train.fraction: [0.1], train.fit_batch: [true]}
