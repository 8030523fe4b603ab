// Interface between gate_cpu.cpp, which handles tensors and threads, and gate_kernels.cpp, which is compiled once for
// each instruction set. Images are float32, (batch, height, width, channels).
#pragma once

#include <cstdint>

namespace vsr {
namespace gate {

constexpr int64_t kLeast = 16;  // channels of the output: the lanes of the widest vector
constexpr int kTaps = 9;
constexpr int64_t kRing = 4;  // rows of `inner`, a power of two; row i is at i % kRing

struct Gate {
  int64_t height, width, half;  // the input has 2 * half channels, the output half
  const float* x;
  const float* taps;   // (kTaps + 1, 2 * half): the weights, then the bias
  const float* zeros;  // (2 * half): a pixel beyond the image
};

// All work on the rows [first, last), which are numbered through the batch.
struct Kernels {
  void (*forward)(const Gate&, float* out, int64_t first, int64_t last);
  // From the gradient of the output to that of the convolution's output, `inner`.
  void (*through_gate)(const Gate&, const float* grad, float* inner, int64_t first, int64_t last);
  // From there to the gradient of the input; that of the taps is added to `sums`.
  void (*through_taps)(const Gate&, const float* inner, float* grad_x, float* sums, int64_t first, int64_t last);
};

// Defined once for each instruction set.
const Kernels& kernels_portable();
const Kernels& kernels_avx2();
const Kernels& kernels_avx512();

}  // namespace gate
}  // namespace vsr
