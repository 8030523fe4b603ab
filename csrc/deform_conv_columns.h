// The CUDA kernels of the deformable convolution that leave the products to cuBLAS. They work on the columns of a slice
// of the output in global memory; vsr/ops/deform_columns.py cuts the slices and multiplies.
#pragma once

#include "deform_conv_spread.h"

namespace vsr::cuda {

// A slice is a run of tiles that holds whole rows of the output. A block takes one tile and a share of the taps.
struct Slice {
  int32_t first_tile, tap_shares;
  int64_t first_pixel;
  void* columns;  // (pixels, groups, taps, input channels of a group)

  VSR_DEVICE Tile tile(const Tiling& tiling, int32_t block) const {
    return tile_at(tiling, first_tile + block / tap_shares);
  }
  VSR_DEVICE ChunkRange chunks(const Problem& p, int32_t block) const {
    return chunks_of_share(p, tap_shares, block % tap_shares);
  }
  template <typename Element>
  VSR_DEVICE Element* at(const Problem& p, const Pixel& pixel, const Chunk& chunk) const {
    const int64_t row = output_pixel(p.g, pixel.batch, pixel.row, pixel.column) - first_pixel;
    const int32_t column = (chunk.group * p.taps.value + chunk.tap) * p.group_in + chunk.part * p.width;
    return static_cast<Element*>(columns) + row * (p.in_channels * p.taps.value) + column;
  }
};

// Write the columns.
template <typename Math, int kWidth, int kVector>
struct Gather {
  using State = NoState;
  using Element = typename Math::Element;
  static constexpr int kPixels = kGradientPixels;

  struct Params {
    Inputs in;
    Slice slice;
  };

  template <typename Block>
  static VSR_DEVICE void run(Block& block, const Params& a, int32_t index, char* shared) {
    const Problem& p = a.in.problem;
    const Taps taps(shared, columns_shared(kWidth, a.in.offset_groups).taps, a.in.offset_groups);
    const Tile tile = a.slice.tile(a.in.tiling, index);
    const auto [first, last] = a.slice.chunks(p, index);
    for (int n = first; n < last; ++n) {
      const Chunk c = chunk_at(p, n);
      const auto put = [&](int i, int channel, const Vector<Element, kVector>& values) {
        const Pixel pixel = pixel_of(p.g, tile, i);
        if (pixel.inside && channel < c.channels)
          store_at_once(a.slice.template at<Element>(p, pixel, c) + channel, values);
      };
      block.phase([&](unsigned thread, State&) { find_taps<kPixels>(thread, a.in, tile, c, taps); });
      block.phase([&](unsigned thread, State&) {
        each_sample<Math, kPixels, kWidth, kVector>(thread, a.in, tile, c, taps, put);
      });
    }
  }
};

// The slice holds the gradient of the columns. Compute those of input, offset and mask from it, and leave the columns
// in its place: the gradient of the weight needs them, and their pixels are read here anyway.
template <typename Math, int kWidth, int kVector>
struct Scatter {
  using State = NoState;
  using Element = typename Math::Element;
  static constexpr int kPixels = kGradientPixels;

  struct Params {
    Inputs in;
    Slice slice;
    Targets to;
  };

  template <typename Block>
  static VSR_DEVICE void run(Block& block, const Params& a, int32_t index, char* shared) {
    const Problem& p = a.in.problem;
    const ColumnsShared at = columns_shared(kWidth, a.in.offset_groups);
    const Taps taps(shared, at.taps, a.in.offset_groups);
    float* columns = part<float>(shared, at.columns);
    const auto carry = [&](int n) { return part<Shift>(shared, n % 2 ? at.carry[1] : at.carry[0]); };
    const Tile tile = a.slice.tile(a.in.tiling, index);
    const auto [first, last] = a.slice.chunks(p, index);
    for (int n = first; n < last; ++n) {
      const Chunk c = chunk_at(p, n);
      const auto put = [&](const Pixel& pixel, int channel, const Tap& tap, const Vector<Element, kVector>(&v)[4]) {
        store_at_once(a.slice.template at<Element>(p, pixel, c) + channel, blend<Math>(tap, v));
      };
      block.phase([&](unsigned thread, State&) {
        read_columns(thread, a, tile, c, columns);
        find_taps<kPixels>(thread, a.in, tile, c, taps);
      });
      block.phase([&](unsigned thread, State&) {
        const Spread<Element, kWidth, kVector> spread{a.in, a.to, tile, c, taps, columns};
        spread.to_shifts(thread, carry(n), carry(n + 1), put);
        spread.to_image(thread);
      });
    }
  }

  // One chunk of the slice to shared memory, as float32.
  static VSR_DEVICE void read_columns(unsigned thread, const Params& a, const Tile& tile, const Chunk& chunk,
                                      float* to) {
    constexpr int kShare = kThreads / kPixels, kOwn = kWidth / kVector / kShare;  // threads of a pixel, their reads
    const Pixel pixel = pixel_of(a.in.problem.g, tile, thread / kShare);
    const Element* from = a.slice.template at<Element>(a.in.problem, pixel, chunk);
    const auto channel = [&](int n) { return int(thread % kShare + n * kShare) * kVector; };
    Vector<Element, kVector> v[kOwn] = {};
    VSR_UNROLL
    for (int n = 0; n < kOwn; ++n)
      if (pixel.inside && channel(n) < chunk.channels) v[n] = vector_at<kVector>(from + channel(n));
    VSR_UNROLL
    for (int n = 0; n < kOwn; ++n) {
      Vector<float, kVector> wide;
      for (int k = 0; k < kVector; ++k) wide.at[k] = to_float(v[n].at[k]);
      store(to + thread / kShare * row_length<4>(kWidth) + channel(n), wide);
    }
  }
};

}  // namespace vsr::cuda
