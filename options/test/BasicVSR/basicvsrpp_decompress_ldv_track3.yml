# BasicVSR++, compressed video, on LDV with x265 at 200 kbit/s: track 3 of NTIRE 2021.
# Weights: vsr weights get basicvsrpp_decompress_track3
base: basicvsrpp_decompress_ldv.yml
name: BasicVSRPP_decompress_LDV_track3

datasets:
  test:
    dataroot_gt: datasets/LDV/test_raw_2
    dataroot_lq: datasets/LDV/test_fixed-rate_release

path:
  pretrain_network_g: experiments/pretrained_models/basicvsr_plusplus_c128n25_ntire_decompress_track3_20210304-6daf4a40.pth
