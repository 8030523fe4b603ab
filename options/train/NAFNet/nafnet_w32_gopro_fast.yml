# Former name of nafnet_w32_gopro_muon.yml, an untrained trial of Muon with fewer steps than the recipe.
# Renamed: nafnet_w32_gopro_muon.yml
# No measurement shows that these settings reach a PSNR sooner than the published ones.
base: nafnet_w32_gopro_muon.yml
name: NAFNet_w32_GoPro_fast
