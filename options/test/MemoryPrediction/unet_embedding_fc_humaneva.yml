# U-Net, embeddings by linear layers over whole maps, 50 frames ahead, tested on HumanEva.
# Weights: the best ones of options/train/MemoryPrediction/unet_embedding_fc_humaneva.yml, a run of the same name
base: unet_spatial_weight_pixsim_humaneva.yml
name: MemoryPrediction_unet_embedding_fc_HumanEva

network_g:
  embedding: FC
  H: 64
  W: 64
