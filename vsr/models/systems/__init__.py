"""What only one model class uses. Read that class first, in the folder above.

fmanet_options.py      FMANetModel: its option rules, and the metrics of its paper
noisy_targets.py       NoisyVideoModel: neighbouring frames as targets
prediction_rollout.py  PredictionModel: forecasts of several frames, also by a teacher
prediction_checks.py   PredictionModel: whether the options, the network and the samples suit it
prediction_results.py  PredictionModel: the pictures and checkpoints in the folder Results
"""
