# options.yml without the noise: the frames are only reduced.
base: options.yml
name: study_alignment_clean

datasets:
  train: {degradations: ~}
  val: {degradations: ~}
  test: {degradations: ~}
