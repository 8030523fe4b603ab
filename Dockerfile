# vsr on PyTorch's CUDA image, with its kernels compiled in. docs/install.md shows how to run it.
FROM pytorch/pytorch:2.13.0-cuda13.0-cudnn9-runtime

# The GPUs to compile for, such as "8.6"; empty: all from capability 7.5 on.
ARG TORCH_CUDA_ARCH_LIST=""
# PyTorch is in the Python of the system, which pip protects.
ENV PIP_BREAK_SYSTEM_PACKAGES=1 PIP_NO_CACHE_DIR=1

# torch.compile needs the compiler at run time, too. Its version is that of the image's Ubuntu.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends g++ \
    && rm -rf /var/lib/apt/lists/*

COPY requirements.txt /opt/vsr/
RUN python -m pip install -r /opt/vsr/requirements.txt "cuda-toolkit[nvcc,crt,nvvm,cccl]==13.0.*" "setuptools>=77" "pytest==9.*"

# An editable install keeps benchmarks/ beside the package, for `vsr doctor --gpu`.
# With VSR_OPS=require the build fails if a kernel does not compile.
COPY . /opt/vsr
RUN VSR_OPS=require python -m pip install --no-build-isolation --no-deps -e /opt/vsr

RUN useradd --create-home --uid 10001 vsr && install -d -o vsr /workspace
USER 10001
WORKDIR /workspace
# Downloaded weights and decoded videos stay in the mounted folder, whichever user runs the container.
ENV VSR_CACHE=/workspace/.cache/vsr
CMD ["vsr", "doctor"]
