# Former name of edvr_m_x4_reds_muon.yml, an untrained trial of Muon with fewer steps than the recipe.
# Renamed: edvr_m_x4_reds_muon.yml
# No measurement shows that these settings reach a PSNR sooner than the published ones.
base: edvr_m_x4_reds_muon.yml
name: EDVR_M_x4_REDS_fast
