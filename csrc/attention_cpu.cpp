// Window attention for float32 on the CPU: the ops vsr::window_attention* that vsr/ops/window_attention.py defines.
//
// Results do not depend on the number of threads. The gradient of the bias, a sum over windows, does by rounding.

#pragma GCC diagnostic ignored "-Wunused-function"  // what only NAFNet's block needs
#include "attention.h"
#include "nafnet_tensors.h"

namespace vsr {
namespace attention {
namespace {

using namespace naf;  // tensors and scratch memory

const attention::Kernels& kernels() { return VSR_CHOOSE(attention::kernels); }

// Copies a tensor only if its tokens are not evenly spaced. Those of a part of a linear layer's output are.
Tokens tokens_of(const Tensor& t, Inputs& in) {
  bool even = t.scalar_type() == ScalarType::Float && t.stride(4) == 1;
  int64_t step = 0, tokens = 1;
  for (int dim = 3; dim >= 0; tokens *= t.size(dim--)) {
    if (tokens == 1) step = t.stride(dim);
    even = even && (t.size(dim) == 1 || t.stride(dim) == step * tokens);
  }
  if (even) return {static_cast<const float*>(t.const_data_ptr()), step};
  return {in.weights(t, t.numel()), t.size(4)};
}

Attention describe(const Tensor& q, const Tensor& k, const Tensor& v, const Tensor& bias, int64_t size, int64_t shift,
                   int64_t margin, double scale, Inputs& in) {
  bool valid = q.dim() == 5 && k.dim() == 5 && v.dim() == 5 && q.numel() > 0 && k.numel() > 0;
  for (int dim = 0; valid && dim < 5; ++dim)
    valid = k.size(dim) == v.size(dim) && (dim == 3 || k.size(dim) == q.size(dim));
  STD_TORCH_CHECK(valid, "window_attention: expected queries (b, h, w, t, c), and keys and values (b, h, w, u, c).");
  STD_TORCH_CHECK(size > 0 && q.size(1) % size == 0 && q.size(2) % size == 0,
                  "window_attention: expected sides that are multiples of the window.");
  STD_TORCH_CHECK(shift >= 0 && shift < size && margin >= 0 && (shift == 0 || margin == 0),
                  "window_attention: expected a shift within the window or a margin, not both.");
  const int64_t queries = size * size * q.size(3), keys = (size + 2 * margin) * (size + 2 * margin) * k.size(3);
  STD_TORCH_CHECK(bias.dim() == 3 && bias.size(0) > 0 && q.size(4) % bias.size(0) == 0 && bias.size(1) == queries &&
                      bias.size(2) == keys,
                  "window_attention: expected a bias (heads, ", queries, ", ", keys, ") whose heads divide c.");
  return {q.size(0), q.size(1), q.size(2), bias.size(0), q.size(4) / bias.size(0), size, shift, margin, q.size(3),
          k.size(3), queries, keys, float(scale), tokens_of(q, in), tokens_of(k, in), tokens_of(v, in)};
}

int64_t windows_per_image(const Attention& a) { return (a.height / a.size) * (a.width / a.size); }

int64_t strips(const Attention& a) { return (a.queries + kernels().strip - 1) / kernels().strip; }

// Calls visit(index in the bias, index in the packed bias) for each of its values.
template <typename Visit>
void visit_bias(const Attention& a, const Visit& visit) {
  const int64_t strip = kernels().strip, per_head = strips(a);
  torch::stable::parallel_for(0, a.heads * a.queries, 256, [&](int64_t first, int64_t last) {
    for (int64_t row = first; row < last; ++row) {
      const int64_t head = row / a.queries, query = row % a.queries;
      const int64_t packed = (head * per_head + query / strip) * a.keys * strip + query % strip;
      for (int64_t key = 0; key < a.keys; ++key) visit(row * a.keys + key, packed + key * strip);
    }
  });
}

std::vector<float> pack_bias(const Attention& a, const Tensor& bias, Inputs& in) {
  std::vector<float> packed(a.heads * strips(a) * a.keys * kernels().strip);
  const float* from = in.weights(bias, bias.numel());
  visit_bias(a, [&](int64_t plain, int64_t at) { packed[at] = from[plain]; });
  return packed;
}

Tensor features(const Attention& a, int64_t frames, const Tensor& like) {
  return empty({a.batch, a.height, a.width, frames, a.heads * a.depth}, like);
}

Tensor window_attention(Tensor q, Tensor k, Tensor v, Tensor bias, int64_t size, int64_t shift, int64_t margin,
                        double scale) {
  Inputs in;
  const Attention a = describe(q, k, v, bias, size, shift, margin, scale, in);
  const std::vector<float> packed = pack_bias(a, bias, in);
  const Tensor out = features(a, a.query_frames, q);
  float* to = data(out);
  torch::stable::parallel_for(0, a.heads * a.batch * windows_per_image(a), 1, [&](int64_t first, int64_t last) {
    const Buffer scratch(kernels().scratch(a));
    kernels().forward(a, packed.data(), to, first, last, scratch.get());
  });
  return out;
}

// Each thread has separate sums for the bias, added in a fixed order.
std::tuple<Tensor, Tensor, Tensor, Tensor> window_attention_backward(Tensor grad, Tensor q, Tensor k, Tensor v,
                                                                     Tensor bias, int64_t size, int64_t shift,
                                                                     int64_t margin, double scale) {
  Inputs in;
  const Attention a = describe(q, k, v, bias, size, shift, margin, scale, in);
  const std::vector<float> packed = pack_bias(a, bias, in);
  Tensor grad_q = features(a, a.query_frames, q), grad_bias = empty({a.heads, a.queries, a.keys}, q);
  Tensor grad_k = features(a, a.key_frames, q), grad_v = features(a, a.key_frames, q);
  torch::stable::zero_(grad_k);
  torch::stable::zero_(grad_v);
  const Gradients shared{in.weights(grad, q.numel()), data(grad_q), data(grad_k), data(grad_v), nullptr};
  // Overlapping windows add to the same keys, so one thread takes all windows of a head in an image.
  const int64_t tasks = margin ? windows_per_image(a) : 1, groups = a.heads * a.batch * windows_per_image(a) / tasks;
  const int64_t shares = std::min<int64_t>(torch::stable::get_num_threads(), groups);
  std::vector<std::vector<float>> sums(shares);
  torch::stable::parallel_for(0, shares, 1, [&](int64_t first, int64_t last) {
    const Buffer scratch(kernels().scratch(a));
    for (int64_t i = first; i < last; ++i) {
      sums[i].resize(packed.size());
      Gradients own = shared;
      own.bias = sums[i].data();
      const int64_t begin = i * groups / shares * tasks, end = (i + 1) * groups / shares * tasks;
      kernels().backward(a, packed.data(), own, begin, end, scratch.get());
    }
  });
  float* to = data(grad_bias);
  visit_bias(a, [&](int64_t plain, int64_t at) {
    to[plain] = 0;
    for (const std::vector<float>& sum : sums) to[plain] += sum[at];
  });
  return {grad_q, grad_k, grad_v, grad_bias};
}

}  // namespace
}  // namespace attention
}  // namespace vsr

STABLE_TORCH_LIBRARY_IMPL(vsr, CPU, m) {
  m.impl("window_attention", TORCH_BOX(&vsr::attention::window_attention));
  m.impl("window_attention_backward", TORCH_BOX(&vsr::attention::window_attention_backward));
}
