# U-Net, embeddings by 3x3 convolutions, 50 frames ahead, tested on Charades.
# Weights: the best ones of options/train/MemoryPrediction/unet_embedding_conv_charades.yml, a run of the same name
base: unet_spatial_weight_pixsim_charades.yml
name: MemoryPrediction_unet_embedding_conv_Charades

network_g:
  embedding: Conv
