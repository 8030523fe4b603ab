# U-Net, supervised attention weights, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/unet_wsupervised_charades.yml, a run of the same name
base: unet_spatial_weight_pixsim_charades.yml
name: MemoryPrediction_unet_wsupervised_Charades
