# U-Net, embeddings by 3x3 convolutions, 50 frames ahead, tested on HumanEva.
# Weights: the best ones of options/train/MemoryPrediction/unet_embedding_conv_humaneva.yml, a run of the same name
base: unet_spatial_weight_pixsim_humaneva.yml
name: MemoryPrediction_unet_embedding_conv_HumanEva

network_g:
  embedding: Conv
