"""The parts of a training step. The step itself is ``train_step`` in ``vsr/models/restoration.py``.

training_parts.py  builds, checks and stores all parts: read it first
criteria.py        the loss terms of train.losses
gradients.py       the loss scale, clipping, and checks that gradients arrive
parallel.py        averages the gradients of several processes
average.py         the moving average of the weights (EMA)
freezing.py        train.freeze
pieces.py          long clips in pieces (truncated backpropagation through time)
adversary.py       the discriminator of a GAN
teacher.py         train.teacher: distillation
algorithms.py      train.fast, cuDNN's benchmark and deterministic algorithms
replay.py          train.cuda_graph
showing.py         lets a model class log pictures and histograms
offset_watch.py    logs the offsets of deformable layers
"""
