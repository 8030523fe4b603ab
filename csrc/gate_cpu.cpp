// The ops vsr::gated_depthwise* that vsr/ops/gate.py defines, for float32 on the CPU.
//
// Threads share rows out. Each row has its own sums for the taps, so results do not depend on the number of threads.

#pragma GCC diagnostic ignored "-Wunused-function"  // what only NAFNet's block needs
#include "gate.h"
#include "nafnet_tensors.h"

namespace vsr {
namespace gate {
namespace {

using namespace naf;  // tensors and scratch memory

struct Call {
  const gate::Kernels& kernels = VSR_CHOOSE(gate::kernels);
  Inputs in;
  std::vector<float> zeros;
  int64_t batch, rows;
  Gate gate;

  Call(const Tensor& x, const Tensor& taps) {
    check(x);
    const int64_t h = x.size(1), w = x.size(2), c = x.size(3);
    STD_TORCH_CHECK(c % 2 == 0 && c >= 2 * kLeast, "gated_depthwise: expected an even number of 32 or more channels.");
    batch = x.size(0), rows = batch * h;
    zeros.resize(c);
    gate = {h, w, c / 2, in.image(x, batch, h, w, c), in.weights(taps, (kTaps + 1) * c), zeros.data()};
  }
};

Tensor gated_depthwise(Tensor x, Tensor taps) {
  const Call c(x, taps);
  const Tensor out = empty({c.batch, c.gate.height, c.gate.width, c.gate.half}, x);
  float* to = data(out);
  torch::stable::parallel_for(0, c.rows, 1, [&](int64_t first, int64_t last) { c.kernels.forward(c.gate, to, first, last); });
  return out;
}

std::tuple<Tensor, Tensor> gated_depthwise_backward(Tensor grad, Tensor x, Tensor taps) {
  Call c(x, taps);
  const Gate& g = c.gate;
  const float* from = c.in.image(grad, c.batch, g.height, g.width, g.half);
  const Tensor grad_x = empty({c.batch, g.height, g.width, 2 * g.half}, x);
  const Tensor grad_taps = empty({kTaps + 1, 2 * g.half}, x);
  float *to = data(grad_x), *total = data(grad_taps);
  const int64_t size = grad_taps.numel();
  std::vector<float> sums(c.rows * size);
  torch::stable::parallel_for(0, c.rows, 1, [&](int64_t first, int64_t last) {
    const Buffer inner(kRing * g.width * 2 * g.half);
    c.kernels.through_gate(g, from, inner.get(), std::max<int64_t>(first - 1, 0), first + 1);
    for (int64_t row = first; row < last; ++row) {
      c.kernels.through_gate(g, from, inner.get(), row + 1, std::min(row + 2, c.rows));
      c.kernels.through_taps(g, inner.get(), to, &sums[row * size], row, row + 1);
    }
  });
  std::fill_n(total, size, 0.0f);
  for (int64_t row = 0; row < c.rows; ++row)
    for (int64_t i = 0; i < size; ++i) total[i] += sums[row * size + i];
  return {grad_x, grad_taps};
}

}  // namespace
}  // namespace gate
}  // namespace vsr

STABLE_TORCH_LIBRARY_IMPL(vsr, CPU, m) {
  m.impl("gated_depthwise", TORCH_BOX(&vsr::gate::gated_depthwise));
  m.impl("gated_depthwise_backward", TORCH_BOX(&vsr::gate::gated_depthwise_backward));
}
