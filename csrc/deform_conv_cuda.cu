// The deformable convolution on CUDA GPUs: the fused torch.ops.vsr.modulated_deform_conv2d_cuda and its backward, and
// the two operators of vsr/ops/deform_columns.py. Checks and memory are here; the kernels are in
// deform_conv_tiles.h and deform_conv_columns.h. vsr/ops/deform_conv.py is the definition, and vsr/ops/deform_choice.py
// decides whether these operators run.
//
// Types: float32, bfloat16, float16; sums are float32. offset and mask: any floating type, any strides. With
// VSR_CUDA_TF32=1 in the environment the fused kernels multiply float32 on the tensor cores as tf32, with 10 bits of
// fraction; with 0, in full. PyTorch's own flags cannot be read through the stable ABI: vsr/utils/precision.py writes
// "on" or "off" there.
//
// The gradient of x is a sum that several blocks add to at once: its last bits differ from run to run, also under
// torch.use_deterministic_algorithms. All other results are the same each time.
//
// A compiler other than nvcc makes this file a CPU kernel of the same ops that imitates the GPU: for tests only.
#include <torch/csrc/stable/library.h>
#include <torch/csrc/stable/ops.h>
#include <torch/csrc/stable/tensor.h>

#include <cstdlib>
#include <optional>
#include <string>
#include <tuple>
#include <vector>

#include "deform_conv_device.h"

namespace vsr::cuda {
namespace {

using torch::headeronly::MemoryFormat;
using torch::headeronly::ScalarType;
using Ints = std::vector<int64_t>;

bool tf32_allowed() {  // asked at each call: validation may be exact where training is not
  const char* value = std::getenv("VSR_CUDA_TF32");
  return value && (std::string(value) == "1" || std::string(value) == "on");
}

// ---- arguments ------------------------------------------------------------------------------------------------------

Scalar scalar_of(const char* name, const Tensor& t) {
  switch (t.scalar_type()) {
    case ScalarType::Float:
      return Scalar::float32;
    case ScalarType::BFloat16:
      return Scalar::bfloat16;
    case ScalarType::Half:
      return Scalar::float16;
    case ScalarType::Double:
      return Scalar::float64;
    default:
      STD_TORCH_CHECK(false, name, ": expected a floating type.");
  }
}

Strides strides_of(const Tensor& t) { return {t.stride(0), t.stride(1), t.stride(2), t.stride(3)}; }

void expect(const char* name, const Tensor& t, const Tensor& x, const Ints& shape) {
  const auto sizes = t.sizes();
  bool fits = sizes.size() == shape.size() && t.device() == x.device();
  for (size_t i = 0; fits && i < shape.size(); ++i) fits = sizes[i] == shape[i];
  std::string wanted;
  for (const int64_t n : shape) wanted += (wanted.empty() ? "" : ", ") + std::to_string(n);
  STD_TORCH_CHECK(fits, name, ": expected the shape (", wanted, ") on the device of x.");
}

Geometry geometry_of(const Tensor& x, const Tensor& weight, const Ints& stride, const Ints& padding,
                     const Ints& dilation, int64_t groups, int64_t deform_groups) {
  STD_TORCH_CHECK(x.dim() == 4 && weight.dim() == 4, "x, weight: expected 4 dimensions.");
  STD_TORCH_CHECK(stride.size() == 2 && padding.size() == 2 && dilation.size() == 2,
                  "stride, padding, dilation: expected two numbers each.");
  Geometry g{};
  g.batch = x.size(0), g.in_channels = x.size(1), g.height = x.size(2), g.width = x.size(3);
  g.out_channels = weight.size(0), g.kernel_h = weight.size(2), g.kernel_w = weight.size(3);
  g.stride_h = stride[0], g.stride_w = stride[1];
  g.padding_h = padding[0], g.padding_w = padding[1];
  g.dilation_h = dilation[0], g.dilation_w = dilation[1];
  g.groups = groups, g.deform_groups = deform_groups;
  STD_TORCH_CHECK(g.in_channels > 0 && g.height > 0 && g.width > 0 && g.taps() > 0,
                  "x, weight: expected no empty side.");
  STD_TORCH_CHECK(groups > 0 && g.in_channels % groups == 0 && g.out_channels % groups == 0,
                  "groups: expected a divisor of ", g.in_channels, " and ", g.out_channels, " channels, got ", groups,
                  ".");
  STD_TORCH_CHECK(deform_groups > 0 && g.in_channels % deform_groups == 0, "deform_groups: expected a divisor of ",
                  g.in_channels, " channels, got ", deform_groups, ".");
  STD_TORCH_CHECK(stride[0] > 0 && stride[1] > 0 && dilation[0] > 0 && dilation[1] > 0,
                  "stride, dilation: expected numbers from 1 up.");
  g.out_h = (g.height + 2 * g.padding_h - g.dilation_h * (g.kernel_h - 1) - 1) / g.stride_h + 1;
  g.out_w = (g.width + 2 * g.padding_w - g.dilation_w * (g.kernel_w - 1) - 1) / g.stride_w + 1;
  STD_TORCH_CHECK(g.out_h > 0 && g.out_w > 0, "x: expected at least one output pixel.");
  // Within one image the kernels count in 32 bits.
  const int64_t padded_h = g.height + 2 * std::max<int64_t>(g.padding_h, 1);
  const int64_t padded_w = g.width + 2 * std::max<int64_t>(g.padding_w, 1);
  for (const int64_t n : {g.batch, padded_h, padded_w, padded_h * padded_w, g.out_channels,
                          4 * g.in_channels * g.taps()})
    STD_TORCH_CHECK(n < int64_t(1) << 31, "vsr deformable convolution: expected fewer than 2^31 images, pixels of an ",
                    "image and bytes of a filter, got ", n);
  return g;
}

// One call of any op.
struct Call {
  Tensor x, offset;
  std::optional<Tensor> mask;
  Tensor weight;
  Geometry g;

  Call(const Tensor& x_, const Tensor& offset_, const std::optional<Tensor>& mask_, const Tensor& weight_,
       const Geometry& g_)
      : x(x_), offset(offset_), mask(mask_), weight(weight_), g(g_) {
    const int64_t taps = g.deform_groups * g.taps();
    expect("offset", offset, x, {g.batch, 2 * taps, g.out_h, g.out_w});
    if (mask) expect("mask", *mask, x, {g.batch, taps, g.out_h, g.out_w});
    expect("weight", weight, x, {g.out_channels, g.in_channels / g.groups, g.kernel_h, g.kernel_w});
    STD_TORCH_CHECK(weight.scalar_type() == x.scalar_type(), "weight: expected the type of x.");
  }

  Inputs inputs(const Problem& problem, const Tiling& tiling, int offset_groups, const void* image) const {
    Inputs in{};
    in.problem = problem;
    in.tiling = tiling;
    in.offset_groups = offset_groups;
    in.image = image;
    in.offset = offset.const_data_ptr();
    in.offset_type = scalar_of("offset", offset);
    in.offset_strides = strides_of(offset);
    if (mask) {
      in.mask = mask->const_data_ptr();
      in.mask_type = scalar_of("mask", *mask);
      in.mask_strides = strides_of(*mask);
    }
    return in;
  }
};

bool is_channels_last(const Tensor& t) {
  int64_t step = 1;
  for (const int64_t dim : {1, 3, 2, 0}) {
    if (t.size(dim) != 1 && t.stride(dim) != step) return false;
    step *= t.size(dim);
  }
  return true;
}

bool is_aligned(const Tensor& t) { return reinterpret_cast<uintptr_t>(t.const_data_ptr()) % 16 == 0; }

// The memory format of what is computed from x: channels_last if x is so, and not contiguous too.
MemoryFormat format_of(const Tensor& x) {
  return is_channels_last(x) && !x.is_contiguous() ? MemoryFormat::ChannelsLast : MemoryFormat::Contiguous;
}

Tensor empty(const Tensor& like, const Ints& sizes, ScalarType type, MemoryFormat format) {
  return torch::stable::empty({sizes.data(), sizes.size()}, type, std::nullopt, like.device(), std::nullopt, format);
}

Output output_of(const Tensor& t) {
  const Strides strides = strides_of(t);
  return {const_cast<void*>(t.const_data_ptr()), strides, t.size(1) > 1 && strides.channel == 1};
}

// x itself if its memory is channels last and aligned, else a copy that is.
template <typename Element>
Tensor channels_last(const Device& device, const Tensor& x) {
  if (is_channels_last(x) && is_aligned(x)) return x;
  const int64_t batch = x.size(0), channels = x.size(1), pixels = x.size(2) * x.size(3);
  const Tensor planes = torch::stable::contiguous(x);
  Tensor image = torch::stable::new_empty(x, {batch, pixels, channels});
  using Kernel = Transpose<Element, Element>;
  const typename Kernel::Params params{channels, pixels, planes.const_data_ptr(), image.mutable_data_ptr()};
  device.launch<Kernel>(params, Kernel::blocks(params, batch), Kernel::shared_bytes());
  return image;
}

template <typename Math, bool kInputRows>
Tensor pack_weight(const Device& device, const Tensor& weight, const Problem& problem, const Packing& packing) {
  const Tensor dense = torch::stable::contiguous(weight);
  Tensor packed = torch::stable::new_empty(weight, {packing.size(problem)});
  device.launch<PackWeight<Math, kInputRows>>({problem, packing, dense.const_data_ptr(), packed.mutable_data_ptr()},
                                              divide_up(packing.size(problem), kThreads), 0);
  return packed;
}

// ---- the ops --------------------------------------------------------------------------------------------------------

template <typename Math>
Tensor run_forward(const Device& device, const Call& call, const std::optional<Tensor>& bias, bool compact) {
  using Element = typename Math::Element;
  constexpr int kBytes = sizeof(Element), kVector = 16 / kBytes;
  const Geometry& g = call.g;
  Tensor out = empty(call.x, {g.batch, g.out_channels, g.out_h, g.out_w}, call.x.scalar_type(), format_of(call.x));
  if (out.numel() == 0) return out;
  const ForwardPlan plan = plan_forward(g, kBytes, device.limits(), compact);
  const Tensor image = channels_last<Element>(device, call.x);
  const Tensor weight = pack_weight<Math, true>(device, call.weight, plan.problem, plan.packing);
  const Inputs in = call.inputs(plan.problem, plan.tiling, plan.offset_groups, image.const_data_ptr());

  const auto launch = [&]<typename Kernel>() {
    device.launch<Kernel>({in, plan.packing, Divisor(plan.out_tiles), weight.const_data_ptr(),
                           bias ? bias->const_data_ptr() : nullptr, output_of(out)},
                          plan.blocks, plan.shared);
  };
  if (!plan.vectors) {
    launch.template operator()<Forward<Math, 64, 64, kNarrowChunk, 1>>();
  } else if (plan.problem.width == kNarrowChunk) {
    if constexpr (kBytes == 4) launch.template operator()<Forward<Math, 64, 64, kNarrowChunk, kVector>>();
  } else if (plan.outputs == 128) {
    launch.template operator()<Forward<Math, 64, 128, kWideChunk, kVector>>();
  } else if (plan.pixels == 64) {
    launch.template operator()<Forward<Math, 64, 64, kWideChunk, kVector>>();
  } else {
    launch.template operator()<Forward<Math, 32, 64, kWideChunk, kVector>>();
  }
  return out;
}

using Gradients = std::tuple<Tensor, Tensor, Tensor, Tensor>;

Targets targets_of(const Call& call, const Tensor& image, const Tensor& offset, const Tensor& mask) {
  return {static_cast<float*>(image.mutable_data_ptr()), offset.mutable_data_ptr(),
          call.mask ? mask.mutable_data_ptr() : nullptr};
}

template <typename Math, int kWidth, int kVector>
void run_gradients(const Device& device, const Call& call, const BackwardPlan& plan, const Tensor& grad,
                   const Inputs& in, Tensor& grad_image, Tensor& grad_offset, Tensor& grad_mask, Tensor& grad_weight) {
  using Element = typename Math::Element;
  constexpr int kBytes = sizeof(Element);
  const Tensor weight = pack_weight<Math, false>(device, call.weight, plan.problem, plan.packing);
  device.launch<DataGradient<Math, kWidth, kVector>>(
      {in, plan.packing, plan.slice, plan.slices, plan.tap_shares, grad.const_data_ptr(), weight.const_data_ptr(),
       targets_of(call, grad_image, grad_offset, grad_mask)},
      plan.data_blocks, data_shared<kBytes>(kWidth, plan.offset_groups, plan.slice).bytes);

  Tensor partial = torch::stable::new_empty(grad_image, {plan.shares * plan.partial.size(plan.problem)});
  device.launch<WeightGradient<Math, kWidth, kVector>>(
      {in, plan.partial, int32_t(plan.out_tiles), int32_t(plan.shares), grad.const_data_ptr(),
       static_cast<float*>(partial.mutable_data_ptr())},
      plan.weight_blocks, weight_shared<kBytes>(kWidth, plan.offset_groups).bytes);
  device.launch<ReduceWeight<Element>>({plan.problem, plan.partial, int32_t(plan.shares),
                                        static_cast<const float*>(partial.const_data_ptr()),
                                        grad_weight.mutable_data_ptr()},
                                       divide_up(plan.partial.size(plan.problem), kThreads), 0);
}

template <typename Math>
Gradients run_backward(const Device& device, const Call& call, const Tensor& grad) {
  using Element = typename Math::Element;
  constexpr int kVector = 16 / sizeof(Element);
  const Geometry& g = call.g;
  const MemoryFormat format = format_of(call.x);
  const Ints sizes{g.batch, g.in_channels, g.height, g.width};
  Tensor grad_offset = torch::stable::new_empty(call.offset, call.offset.sizes());
  Tensor grad_mask = call.mask ? torch::stable::new_empty(*call.mask, call.mask->sizes())
                               : torch::stable::new_empty(call.x, {int64_t(0)});
  Tensor grad_weight = torch::stable::new_empty(call.weight, call.weight.sizes());
  // Summed in float32, and for the kernels channels last, whatever the result is to be.
  Tensor grad_image = empty(call.x, sizes, ScalarType::Float, MemoryFormat::ChannelsLast);
  torch::stable::zero_(grad_image);
  if (grad.numel() == 0) {
    for (Tensor* t : {&grad_offset, &grad_mask, &grad_weight}) torch::stable::zero_(*t);
  } else {
    const BackwardPlan plan = plan_backward(g, sizeof(Element), device.limits());
    const Tensor image = channels_last<Element>(device, call.x);
    const Inputs in = call.inputs(plan.problem, plan.tiling, plan.offset_groups, image.const_data_ptr());
    const auto run = plan.vectors ? run_gradients<Math, kWideChunk, kVector> : run_gradients<Math, kNarrowChunk, 1>;
    run(device, call, plan, channels_last<Element>(device, grad), in, grad_image, grad_offset, grad_mask, grad_weight);
  }
  if (format == MemoryFormat::ChannelsLast && sizeof(Element) == 4)
    return {grad_image, grad_offset, grad_mask, grad_weight};
  Tensor grad_x = empty(call.x, sizes, call.x.scalar_type(), format);
  if (format == MemoryFormat::ChannelsLast) {
    torch::stable::copy_(grad_x, grad_image);
  } else {
    using Kernel = Transpose<float, Element>;
    const typename Kernel::Params params{g.height * g.width, g.in_channels, grad_image.const_data_ptr(),
                                         grad_x.mutable_data_ptr()};
    device.launch<Kernel>(params, Kernel::blocks(params, g.batch), Kernel::shared_bytes());
  }
  return {grad_x, grad_offset, grad_mask, grad_weight};
}

// Call f<Math>() with the way to multiply that x's type asks for.
template <typename F>
auto dispatch(const Tensor& x, F f) {
  switch (x.scalar_type()) {
    case ScalarType::Float:
      return tf32_allowed() ? f.template operator()<Tf32>() : f.template operator()<Fp32>();
    case ScalarType::BFloat16:
      return f.template operator()<Bf16>();
    case ScalarType::Half:
      return f.template operator()<Fp16>();
    default:
      STD_TORCH_CHECK(false, "x: expected float32, bfloat16 or float16.");
  }
}

Tensor forward(const Tensor& x, const Tensor& offset, const std::optional<Tensor>& mask, const Tensor& weight,
               const std::optional<Tensor>& bias, const Ints& stride, const Ints& padding, const Ints& dilation,
               int64_t groups, int64_t deform_groups, bool compact) {
  const Device device(x);
  const Call call(x, offset, mask, weight, geometry_of(x, weight, stride, padding, dilation, groups, deform_groups));
  std::optional<Tensor> line;
  if (bias) {
    expect("bias", *bias, x, {call.g.out_channels});
    STD_TORCH_CHECK(bias->scalar_type() == x.scalar_type(), "bias: expected the type of x.");
    line = torch::stable::contiguous(*bias);
  }
  return dispatch(x, [&]<typename Math>() { return run_forward<Math>(device, call, line, compact); });
}

Gradients backward(const Tensor& grad, const Tensor& x, const Tensor& offset, const std::optional<Tensor>& mask,
                   const Tensor& weight, const Ints& stride, const Ints& padding, const Ints& dilation, int64_t groups,
                   int64_t deform_groups) {
  const Device device(x);
  const Call call(x, offset, mask, weight, geometry_of(x, weight, stride, padding, dilation, groups, deform_groups));
  expect("grad", grad, x, {call.g.batch, call.g.out_channels, call.g.out_h, call.g.out_w});
  STD_TORCH_CHECK(grad.scalar_type() == x.scalar_type(), "grad: expected the type of x.");
  return dispatch(x, [&]<typename Math>() { return run_backward<Math>(device, call, grad); });
}

// ---- the ops on columns ---------------------------------------------------------------------------------------------

// Run Gather, or with `to` Scatter, on the slice that begins at row `first_row` of all output images.
template <typename Math>
void run_columns(const Device& device, const Call& call, int64_t first_row, const Tensor& columns, const Targets* to) {
  using Element = typename Math::Element;
  const Geometry& g = call.g;
  const bool vectors = whole_vectors(g, sizeof(Element));
  const Problem problem = make_problem(g, vectors ? kWideChunk : kNarrowChunk);
  const Tiling tiling = tile_outputs(g, kGradientPixels);
  STD_TORCH_CHECK(tiling.count <= kMaxBlocks, "vsr deformable convolution: expected fewer than 2^31 tiles");
  const auto tile_of = [&](int64_t row) {
    STD_TORCH_CHECK(row >= 0 && row <= g.batch * g.out_h && row % g.out_h % tiling.rows == 0,
                    "first_row, columns: expected whole tiles of the output.");
    return (row / g.out_h * tiling.down.value + row % g.out_h / tiling.rows) * tiling.across.value;
  };
  const int64_t rows = columns.size(0) / g.out_w;
  const int64_t first_tile = tile_of(first_row), tiles = tile_of(first_row + rows) - first_tile;
  expect("columns", columns, call.x, {rows * g.out_w, g.in_channels * g.taps()});
  STD_TORCH_CHECK(columns.is_contiguous() && is_aligned(columns) && columns.scalar_type() == call.x.scalar_type(),
                  "columns: expected a contiguous and aligned tensor of the type of x.");

  const Tensor image = channels_last<Element>(device, call.x);
  const Inputs in = call.inputs(problem, tiling, most_offset_groups(problem), image.const_data_ptr());
  const Slice slice{int32_t(first_tile), share_taps(g, tiles, device.limits()), first_row * g.out_w,
                    columns.mutable_data_ptr()};
  const ColumnsShared shared = columns_shared(problem.width, in.offset_groups);
  const auto launch = [&]<int kWidth, int kVector>() {
    if (to) {
      device.launch<Scatter<Math, kWidth, kVector>>({in, slice, *to}, tiles * slice.tap_shares, shared.scatter_bytes);
    } else {
      device.launch<Gather<Math, kWidth, kVector>>({in, slice}, tiles * slice.tap_shares, shared.gather_bytes);
    }
  };
  if (vectors) {
    launch.template operator()<kWideChunk, 16 / sizeof(Element)>();
  } else {
    launch.template operator()<kNarrowChunk, 1>();
  }
}

void dispatch_columns(const Device& device, const Call& call, int64_t first_row, const Tensor& columns,
                      const Targets* to) {
  dispatch(call.x, [&]<typename Math>() {
    using Exact = std::conditional_t<std::is_same_v<Math, Tf32>, Fp32, Math>;  // cuBLAS rounds to tf32 itself
    run_columns<Exact>(device, call, first_row, columns, to);
  });
}

void gather(const Tensor& x, const Tensor& offset, const std::optional<Tensor>& mask, const Tensor& weight,
            const Ints& stride, const Ints& padding, const Ints& dilation, int64_t groups, int64_t deform_groups,
            int64_t first_row, const Tensor& columns) {
  const Device device(x);
  const Call call(x, offset, mask, weight, geometry_of(x, weight, stride, padding, dilation, groups, deform_groups));
  dispatch_columns(device, call, first_row, columns, nullptr);
}

void scatter(const Tensor& x, const Tensor& offset, const std::optional<Tensor>& mask, const Tensor& weight,
             const Ints& stride, const Ints& padding, const Ints& dilation, int64_t groups, int64_t deform_groups,
             int64_t first_row, const Tensor& columns, const Tensor& grad_x, const Tensor& grad_offset,
             const Tensor& grad_mask) {
  const Device device(x);
  const Call call(x, offset, mask, weight, geometry_of(x, weight, stride, padding, dilation, groups, deform_groups));
  const auto expect_like = [&](const char* name, const Tensor& grad, const Tensor& like, ScalarType type, bool dense) {
    expect(name, grad, x, {like.size(0), like.size(1), like.size(2), like.size(3)});
    STD_TORCH_CHECK(dense && grad.scalar_type() == type, name, ": expected another type or memory format.");
  };
  expect_like("grad_x", grad_x, x, ScalarType::Float, is_channels_last(grad_x) && is_aligned(grad_x));
  expect_like("grad_offset", grad_offset, offset, offset.scalar_type(), grad_offset.is_contiguous());
  if (mask) expect_like("grad_mask", grad_mask, *mask, mask->scalar_type(), grad_mask.is_contiguous());
  const Targets to = targets_of(call, grad_x, grad_offset, grad_mask);
  dispatch_columns(device, call, first_row, columns, &to);
}

}  // namespace
}  // namespace vsr::cuda

#if defined(__CUDACC__)
STABLE_TORCH_LIBRARY_IMPL(vsr, CUDA, m) {
#else
STABLE_TORCH_LIBRARY_IMPL(vsr, CPU, m) {
#endif
  m.impl("modulated_deform_conv2d_cuda", TORCH_BOX(&vsr::cuda::forward));
  m.impl("modulated_deform_conv2d_backward_cuda", TORCH_BOX(&vsr::cuda::backward));
  m.impl("deform_gather_cuda", TORCH_BOX(&vsr::cuda::gather));
  m.impl("deform_scatter_cuda", TORCH_BOX(&vsr::cuda::scatter));
}
