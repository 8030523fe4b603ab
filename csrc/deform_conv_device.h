// Launches the kernels of the deformable convolution: on a GPU under nvcc, else in an imitation of it on the CPU.
#pragma once

#include <torch/csrc/stable/accelerator.h>
#include <torch/csrc/stable/tensor.h>

#include <cstdlib>
#include <vector>

#include "deform_conv_columns.h"
#include "deform_conv_tiles.h"

#if defined(__CUDACC__)
#include <cuda_runtime.h>
extern "C" AOTITorchError aoti_torch_get_current_cuda_stream(int32_t device_index, void** stream);
#endif

namespace vsr::cuda {
namespace {

using torch::stable::Tensor;

#if defined(__CUDACC__)

void check(cudaError_t error, const char* what) {
  STD_TORCH_CHECK(error == cudaSuccess, "vsr deformable convolution: ", what, ": ", cudaGetErrorString(error));
}

// The compiler leaves a multiprocessor the registers for so many blocks; with 0 it chooses. On capability 7.5, shared
// memory often has room for only two.
template <typename Kernel>
constexpr int kResident = VSR_AMPERE ? 0 : 2;
template <typename Math, int kOutputs, int kWidth, int kVector>  // small tiles are for few blocks
constexpr int kResident<Forward<Math, 32, kOutputs, kWidth, kVector>> = 2;
template <typename Math, int kWidth, int kVector>
constexpr int kResident<DataGradient<Math, kWidth, kVector>> = VSR_AMPERE ? 3 : 2;
template <typename Math, int kWidth, int kVector>
constexpr int kResident<Scatter<Math, kWidth, kVector>> = VSR_AMPERE ? 3 : 2;

template <typename Kernel>
__global__ void __launch_bounds__(kThreads, kResident<Kernel>)
    run_kernel(const __grid_constant__ typename Kernel::Params params) {
  extern __shared__ __align__(128) char shared[];
  Block<typename Kernel::State> block;
  Kernel::run(block, params, blockIdx.x, shared);
}

// Makes a GPU the current one, and knows its stream and its limits.
class Device {
 public:
  explicit Device(const Tensor& t) : index_(t.get_device_index()), guard_(index_) {
    // The guard speaks to PyTorch's copy of the CUDA runtime, this to the one linked into this library.
    check(cudaSetDevice(index_), "cudaSetDevice");
    check(cudaDeviceGetAttribute(&processors_, cudaDevAttrMultiProcessorCount, index_), "cudaDeviceGetAttribute");
    check(cudaDeviceGetAttribute(&shared_, cudaDevAttrMaxSharedMemoryPerBlockOptin, index_), "cudaDeviceGetAttribute");
    void* stream = nullptr;
    STD_TORCH_CHECK(aoti_torch_get_current_cuda_stream(index_, &stream) == 0, "vsr: PyTorch gave no CUDA stream");
    stream_ = static_cast<cudaStream_t>(stream);
  }

  Limits limits() const { return {processors_, size_t(shared_)}; }

  template <typename Kernel>
  void launch(const typename Kernel::Params& params, int64_t blocks, size_t shared) const {
    if (blocks == 0) return;
    STD_TORCH_CHECK(blocks <= kMaxBlocks, "vsr deformable convolution: expected fewer than 2^31 blocks, got ", blocks);
    STD_TORCH_CHECK(shared <= size_t(shared_), "vsr deformable convolution: expected ", shared,
                    " bytes of shared memory per block, this GPU has ", shared_);
    if (shared > 48 << 10)
      check(cudaFuncSetAttribute(run_kernel<Kernel>, cudaFuncAttributeMaxDynamicSharedMemorySize, int(shared)),
            "asking for shared memory");
    run_kernel<Kernel><<<unsigned(blocks), kThreads, shared, stream_>>>(params);
    check(cudaGetLastError(), "launch");
  }

 private:
  int index_, processors_ = 0, shared_ = 0;
  torch::stable::accelerator::DeviceGuard guard_;
  cudaStream_t stream_ = nullptr;
};

#else

int number_from_environment(const char* name, int otherwise) {
  const char* value = std::getenv(name);
  return value ? std::atoi(value) : otherwise;
}

class Device {
 public:
  explicit Device(const Tensor&) {}
  Limits limits() const {
    return {number_from_environment("VSR_EMULATED_PROCESSORS", 2), size_t(VSR_AMPERE ? 99 : 64) << 10};
  }

  template <typename Kernel>
  void launch(const typename Kernel::Params& params, int64_t blocks, size_t shared) const {
    thread_order = ThreadOrder(number_from_environment("VSR_EMULATED_ORDER", 0));
    std::vector<char> memory(shared + 256);
    char* aligned = memory.data() + (128 - reinterpret_cast<uintptr_t>(memory.data()) % 128);
    STD_TORCH_CHECK(shared <= limits().shared, "a kernel asks for too much shared memory");
    for (int32_t index = 0; index < blocks; ++index) {
      std::memset(memory.data(), 0xff, memory.size());  // NaN
      Block<typename Kernel::State> block;
      Kernel::run(block, params, index, aligned);
      for (const char* end = aligned + shared; end < memory.data() + memory.size(); ++end)
        STD_TORCH_CHECK(*end == char(0xff), "a kernel wrote beyond its shared memory");
    }
  }
};

#endif

}  // namespace
}  // namespace vsr::cuda
