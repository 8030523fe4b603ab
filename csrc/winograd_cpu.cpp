// Convolutions of float32 images on the CPU: the ops vsr::winograd_* that vsr/ops/winograd.py defines.
//
// Threads share tiles out; each tile is computed alike wherever the shares begin, so that results do not depend on the
// number of threads. The gradient of the weights, a sum over tiles, does by rounding.

#pragma GCC diagnostic ignored "-Wunused-function"  // what only NAFNet's block needs
#include "nafnet_tensors.h"
#include "winograd.h"

namespace vsr {
namespace winograd {
namespace {

using namespace naf;  // tensors and scratch memory

const winograd::Kernels& kernels() { return VSR_CHOOSE(winograd::kernels); }

Tensor winograd_conv(Tensor x, Tensor weight, std::optional<Tensor> bias, std::optional<Tensor> add, double slope) {
  check(x);
  STD_TORCH_CHECK(weight.dim() == 4 && weight.size(0) > 0 && weight.size(1) == x.size(3) &&
                      weight.size(2) == weight.size(3) && weight.size(2) % 2 == 1,
                  "winograd_conv: expected weights (k, c, s, s), s odd, for an image (b, h, w, c).");
  const int64_t b = x.size(0), h = x.size(1), w = x.size(2), inputs = x.size(3);
  const int64_t outputs = weight.size(0), side = weight.size(2);
  Inputs in;
  const float *from = in.image(x, b, h, w, inputs), *weights = in.weights(weight, outputs * inputs * side * side);
  const float* more = add ? in.image(*add, b, h, w, outputs) : nullptr;
  const Convolution c{b, h, w, inputs, outputs, side, bias ? in.weights(*bias, outputs) : nullptr, float(slope)};
  const winograd::Kernels& k = kernels();
  const Buffer packed(k.packed(c));
  torch::stable::parallel_for(0, k.strips(c), 1, [&](int64_t first, int64_t last) {
    k.pack(c, weights, packed.get(), first, last);
  });
  const Tensor out = empty({b, h, w, outputs}, x);
  float* to = data(out);
  torch::stable::parallel_for(0, b * ((h + 3) / 4) * ((w + 3) / 4), 1, [&](int64_t first, int64_t last) {
    const Buffer scratch(k.scratch(c));
    k.run(c, packed.get(), from, more, to, first, last, scratch.get());
  });
  return out;
}

// Returns the gradient of weights (outputs, inputs, side, side). Each thread has separate sums, added in a fixed order.
Tensor winograd_conv_weight(Tensor x, Tensor grad, int64_t side) {
  check(x);
  STD_TORCH_CHECK(grad.dim() == 4 && side % 2 == 1, "winograd_conv_weight: expected images (b, h, w, c), an odd side.");
  const int64_t b = x.size(0), h = x.size(1), w = x.size(2), inputs = x.size(3), outputs = grad.size(3);
  Inputs in;
  const float *from = in.image(x, b, h, w, inputs), *of_output = in.image(grad, b, h, w, outputs);
  const Convolution c{b, h, w, inputs, outputs, side, nullptr, 1.0f};
  const winograd::Kernels& k = kernels();
  const int64_t tiles = b * ((h + 3) / 4) * ((w + 3) / 4), threads = torch::stable::get_num_threads();
  const int64_t shares = std::min(threads, tiles);
  const int64_t size = k.packed(c);
  const Buffer sums(shares * size);
  torch::stable::parallel_for(0, shares, 1, [&](int64_t first, int64_t last) {
    const Buffer scratch(k.sum_scratch(c));
    for (int64_t i = first; i < last; ++i) {
      std::fill_n(sums.get() + i * size, size, 0.0f);
      k.sum(c, from, of_output, i * tiles / shares, (i + 1) * tiles / shares, sums.get() + i * size, scratch.get());
    }
  });
  for (int64_t i = 1; i < shares; ++i)
    for (int64_t j = 0; j < size; ++j) sums.get()[j] += sums.get()[i * size + j];
  const Tensor out = empty({outputs, inputs, side, side}, x);
  k.unpack(c, sums.get(), data(out), 0, k.strips(c));
  return out;
}

}  // namespace
}  // namespace winograd
}  // namespace vsr

STABLE_TORCH_LIBRARY_IMPL(vsr, CPU, m) {
  m.impl("winograd_conv", TORCH_BOX(&vsr::winograd::winograd_conv));
  m.impl("winograd_conv_weight", TORCH_BOX(&vsr::winograd::winograd_conv_weight));
}
