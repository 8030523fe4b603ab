# Former name of basicvsr_reds_muon.yml, an untrained trial of Muon with fewer steps than the recipe.
# Renamed: basicvsr_reds_muon.yml
# No measurement shows that these settings reach a PSNR sooner than the published ones.
base: basicvsr_reds_muon.yml
name: BasicVSR_x4_REDS_fast
