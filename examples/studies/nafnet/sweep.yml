opt: examples/studies/nafnet/options.yml
seeds: [0, 1, 2]
runs:
  - {name: nafnet_plain}
  - {name: nafnet_eca, network_g.attention: eca}
  - {name: nafnet_fft, network_g.skip: fft}
  - {name: nafnet_doconv, network_g.depthwise: doconv}
