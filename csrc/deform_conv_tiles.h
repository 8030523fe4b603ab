// The fused CUDA kernels of the deformable convolution, each as the phases of one block of threads.
#pragma once

#include "deform_conv_products.h"
#include "deform_conv_spread.h"

namespace vsr::cuda {

// The output, which is contiguous or channels last.
struct Output {
  void* data;
  Strides strides;
  int32_t channels_last;
};

// Output of a tile of pixels and kOutputs channels of one group. Per chunk: sampled columns times weights; the columns
// never leave shared memory. A block has one buffer of each kind, so that several blocks share a multiprocessor: one
// multiplies while another waits for memory.
template <typename Math_, int kPixels, int kOutputs, int kWidth, int kVector>
struct Forward {
  using Math = Math_;
  using Element = typename Math::Element;
  using Product = cuda::Product<Math, kPixels, kOutputs, false>;
  using State = typename Product::State;
  static constexpr int kBytes = sizeof(Element);
  static constexpr int kColumnsRow = row_length<kBytes>(kWidth), kWeightRow = row_length<kBytes>(kOutputs);

  struct Params {
    Inputs in;
    Packing packing;
    Divisor out_tiles;
    const void *weight, *bias;  // weight as `packing` says; bias or null
    Output out;
  };

  template <typename Block>
  static VSR_DEVICE void run(Block& block, const Params& a, int32_t index, char* shared) {
    const Problem& p = a.in.problem;
    const ForwardShared at = forward_shared<kBytes>(kPixels, kOutputs, kWidth, a.in.offset_groups);
    const Taps taps(shared, at.taps, a.in.offset_groups);
    Element *columns = part<Element>(shared, at.columns), *weight = part<Element>(shared, at.weight);
    // Blocks that sample the same pixels follow each other.
    const int first_out = index % a.out_tiles * kOutputs;
    const int group = index / a.out_tiles % p.groups;
    const Tile tile = tile_at(a.in.tiling, index / a.out_tiles / p.groups);

    block.phase([&](unsigned, State& s) { Product::clear(s); });
    for (int n = 0; n < p.taps.value * p.parts.value; ++n) {
      const Chunk c = chunk_at(p, n % p.taps, group, n / p.taps);  // all taps of a part in turn: they share sectors
      const Element* from = static_cast<const Element*>(a.weight) + a.packing.matrix(p, group, c.tap) +
                            int64_t(c.part) * kWidth * a.packing.columns + first_out;
      block.phase([&](unsigned thread, State& s) {  // the taps of this chunk, and the product of the one before
        find_taps<kPixels>(thread, a.in, tile, c, taps);
        if (n > 0) Product::multiply(thread, s, columns, kColumnsRow, weight, kWeightRow, kWidth);
      });
      block.phase([&](unsigned thread, State&) {
        copy_matrix<kOutputs>(thread, from, int32_t(a.packing.columns), kWidth, weight);
        sample<Math, kPixels, kWidth, kVector>(thread, a.in, tile, c, taps, columns);
        finish_copies();
      });
    }
    block.phase([&](unsigned thread, State& s) {
      Product::multiply(thread, s, columns, kColumnsRow, weight, kWeightRow, kWidth);
    });
    float* sums = part<float>(shared, at.out);
    if (a.out.channels_last) {
      write_out<true>(block, a, tile, group, first_out, sums);
    } else {
      write_out<false>(block, a, tile, group, first_out, sums);
    }
  }

  // The sums pass through shared memory in the order of the output, so that neighbouring threads write neighbours.
  template <bool kChannelsLast, typename Block>
  static VSR_DEVICE void write_out(Block& block, const Params& a, const Tile& tile, int group, int first, float* sums) {
    const Problem& p = a.in.problem;
    constexpr int kRow = kChannelsLast ? kOutputs : kPixels, kRows = kPixels * kOutputs / kRow;
    block.phase([&](unsigned thread, State& s) { Product::template store<!kChannelsLast>(thread, s, sums, kRow); });
    block.phase([&](unsigned thread, State&) {
      const int column = thread % kRow;
      VSR_UNROLL_BY(4)
      for (int row = thread / kRow; row < kRows; row += kThreads / kRow) {
        const Pixel pixel = pixel_of(p.g, tile, kChannelsLast ? row : column);
        const int out = first + (kChannelsLast ? column : row), channel = group * p.group_out + out;
        if (!pixel.inside || out >= p.group_out) continue;
        float v = sums[row * kRow + column];
        if (a.bias) v += to_float(static_cast<const Element*>(a.bias)[channel]);
        const int64_t at = a.out.strides.at(pixel.batch, channel, pixel.row, pixel.column);
        from_float(v, static_cast<Element*>(a.out.data)[at]);
      }
    });
  }
};

// Gradients of input, offset and mask for a tile of pixels and a share of the taps. Per chunk: the gradient of the
// columns, then all that follows from it.
template <typename Math_, int kWidth, int kVector>
struct DataGradient {
  using Math = Math_;
  using Element = typename Math::Element;
  static constexpr int kPixels = kGradientPixels;
  using Product = cuda::Product<Math, kPixels, kWidth, false>;
  using State = typename Product::State;
  static constexpr int kBytes = sizeof(Element);
  static constexpr int kWeightRow = row_length<kBytes>(kWidth), kColumnsRow = row_length<4>(kWidth);

  struct Params {
    Inputs in;
    Packing packing;
    int32_t slice, slices, tap_shares;
    const void* grad;    // channels last
    const void* weight;  // as `packing` says
    Targets to;
  };

  template <typename Block>
  static VSR_DEVICE void run(Block& block, const Params& a, int32_t index, char* shared) {
    const Problem& p = a.in.problem;
    const DataShared at = data_shared<kBytes>(kWidth, a.in.offset_groups, a.slice);
    const Taps taps(shared, at.taps, a.in.offset_groups);
    Element *grad = part<Element>(shared, at.grad), *weight = part<Element>(shared, at.weight);
    float* columns = part<float>(shared, at.columns);
    const int share = index % a.tap_shares;
    const Tile tile = tile_at(a.in.tiling, index / a.tap_shares);
    const auto [first, last] = chunks_of_share(p, a.tap_shares, share);
    const auto carry = [&](int n) { return part<Shift>(shared, n % 2 ? at.carry[1] : at.carry[0]); };

    for (int n = first; n < last; ++n) {
      const Chunk c = chunk_at(p, n);
      // With one group and one slice, the gradient of the output stays.
      const bool has_gradient = n > first && a.slices == 1 && (p.groups.value == 1 || c.part > 0);
      for (int slice = 0; slice < a.slices; ++slice) {
        const Element* from = static_cast<const Element*>(a.weight) + a.packing.matrix(p, c.group, c.tap) +
                              slice * a.slice * a.packing.columns + c.part * kWidth;
        block.phase([&](unsigned thread, State& s) {
          copy_matrix<kWidth>(thread, from, int32_t(a.packing.columns), a.slice, weight);
          if (!has_gradient) read_gradient<Math>(thread, p, a.grad, tile, c.group, slice * a.slice, a.slice, grad);
          if (slice == 0) {
            find_taps<kPixels>(thread, a.in, tile, c, taps);
            Product::clear(s);
          }
          finish_copies();
        });
        block.phase([&](unsigned thread, State& s) {
          Product::multiply(thread, s, grad, row_length<kBytes>(a.slice), weight, kWeightRow, a.slice);
        });
      }
      // A phase of its own, since the columns take the place of the weights.
      block.phase([&](unsigned thread, State& s) { Product::template store<false>(thread, s, columns, kColumnsRow); });
      block.phase([&](unsigned thread, State&) {
        const Spread<Element, kWidth, kVector> spread{a.in, a.to, tile, c, taps, columns};
        spread.to_shifts(thread, carry(n), carry(n + 1), [](auto&&...) {});
        spread.to_image(thread);
      });
    }
  }
};

// Gradient of the weight for a chunk, kGradientOutputs output channels and a share of the pixels: sampled anew, because
// the columns of the other kernel are gone, and because here the sums stay in registers. `ReduceWeight` adds the
// shares, in order.
template <typename Math_, int kWidth, int kVector>
struct WeightGradient {
  using Math = Math_;
  using Element = typename Math::Element;
  static constexpr int kPixels = kGradientPixels;
  using Product = cuda::Product<Math, kGradientOutputs, kWidth, true>;
  using State = typename Product::State;
  static constexpr int kBytes = sizeof(Element);
  static constexpr int kGradRow = row_length<kBytes>(kGradientOutputs), kColumnsRow = row_length<kBytes>(kWidth);

  struct Params {
    Inputs in;
    Packing packing;
    int32_t out_tiles, shares;
    const void* grad;  // channels last
    float* partial;    // (shares, size of `packing`)
  };

  template <typename Block>
  static VSR_DEVICE void run(Block& block, const Params& a, int32_t index, char* shared) {
    const Problem& p = a.in.problem;
    const WeightShared at = weight_shared<kBytes>(kWidth, a.in.offset_groups);
    const Taps taps(shared, at.taps, a.in.offset_groups);
    Element *grad = part<Element>(shared, at.grad), *columns = part<Element>(shared, at.columns);
    const int first_out = index % a.out_tiles * kGradientOutputs;
    const int chunks = p.taps.value * p.groups.value * p.parts.value;
    const Chunk c = chunk_at(p, index / a.out_tiles % chunks);
    const int share = index / a.out_tiles / chunks;
    const int first = share_begin(int32_t(a.in.tiling.count), a.shares, share);
    const int last = share_begin(int32_t(a.in.tiling.count), a.shares, share + 1);

    block.phase([&](unsigned, State& s) { Product::clear(s); });
    for (int n = first; n < last; ++n) {
      const Tile tile = tile_at(a.in.tiling, n);
      block.phase([&](unsigned thread, State& s) {  // the taps of this tile, and the product of the one before
        find_taps<kPixels>(thread, a.in, tile, c, taps);
        if (n > first) Product::multiply(thread, s, grad, kGradRow, columns, kColumnsRow, kPixels);
      });
      block.phase([&](unsigned thread, State&) {
        read_gradient<Math>(thread, p, a.grad, tile, c.group, first_out, kGradientOutputs, grad);
        sample<Math, kPixels, kWidth, kVector>(thread, a.in, tile, c, taps, columns);
      });
    }
    block.phase([&](unsigned thread, State& s) {  // a share has a tile at least
      Product::multiply(thread, s, grad, kGradRow, columns, kColumnsRow, kPixels);
      float* to = a.partial + share * a.packing.size(p) + a.packing.matrix(p, c.group, c.tap) +
                  int64_t(c.part) * kWidth * a.packing.columns + first_out;
      Product::template store<true>(thread, s, to, int(a.packing.columns));
    });
  }
};

// Sum of the shares; a block has kThreads elements of the packed matrices.
template <typename Element>
struct ReduceWeight {
  using State = NoState;
  struct Params {
    Problem problem;
    Packing packing;
    int32_t shares;
    const float* partial;
    void* grad_weight;
  };

  template <typename Block>
  static VSR_DEVICE void run(Block& block, const Params& a, int32_t index, char*) {
    block.phase([&](unsigned thread, State&) {
      const Problem& p = a.problem;
      const int64_t size = a.packing.size(p), at = int64_t(index) * kThreads + thread;
      if (at >= size) return;
      const int64_t out = at % a.packing.columns, in = at / a.packing.columns % a.packing.rows;
      const int64_t matrix = at / a.packing.columns / a.packing.rows;
      if (out >= p.group_out || in >= p.group_in) return;
      float sum = 0;
      for (int64_t share = 0; share < a.shares; ++share) sum += a.partial[share * size + at];
      from_float(sum, static_cast<Element*>(a.grad_weight)[weight_at(p, matrix, out, in)]);
    });
  }
};

// Weights (o, c / groups, kh, kw) to the padded matrices that the kernels read: kInputRows, or output rows.
template <typename Math, bool kInputRows>
struct PackWeight {
  using State = NoState;
  using Element = typename Math::Element;
  struct Params {
    Problem problem;
    Packing packing;
    const void* weight;
    void* packed;
  };

  template <typename Block>
  static VSR_DEVICE void run(Block& block, const Params& a, int32_t index, char*) {
    block.phase([&](unsigned thread, State&) {
      const Problem& p = a.problem;
      const int64_t at = int64_t(index) * kThreads + thread;
      if (at >= a.packing.size(p)) return;
      const int64_t column = at % a.packing.columns, row = at / a.packing.columns % a.packing.rows;
      const int64_t matrix = at / a.packing.columns / a.packing.rows;
      const int64_t in = kInputRows ? row : column, out = kInputRows ? column : row;
      float v = 0;
      if (in < p.group_in && out < p.group_out)
        v = to_float(static_cast<const Element*>(a.weight)[weight_at(p, matrix, out, in)]);
      static_cast<Element*>(a.packed)[at] = Math::make(v);
    });
  }
};

// (matrices, rows, columns) to (matrices, columns, rows), by squares of 32, with a change of type on the way: an image
// to channels last, and its gradient back.
template <typename From, typename To>
struct Transpose {
  using State = NoState;
  static constexpr int kSide = 32;
  struct Params {
    int64_t rows, columns;
    const void* from;
    void* to;
  };

  static size_t shared_bytes() { return kSide * (kSide + 1) * sizeof(From); }
  static int64_t blocks(const Params& a, int64_t matrices) {
    return matrices * divide_up(a.rows, kSide) * divide_up(a.columns, kSide);
  }

  template <typename Block>
  static VSR_DEVICE void run(Block& block, const Params& a, int32_t index, char* shared) {
    const int64_t across = divide_up(a.columns, kSide), down = divide_up(a.rows, kSide);
    const int64_t first_column = index % across * kSide, first_row = index / across % down * kSide;
    const int64_t matrix = index / across / down * a.rows * a.columns;
    From* square = part<From>(shared, 0);
    block.phase([&](unsigned thread, State&) {
      for (int y = thread / kSide; y < kSide; y += kThreads / kSide) {
        const int64_t row = first_row + y, column = first_column + thread % kSide;
        if (row < a.rows && column < a.columns)
          square[y * (kSide + 1) + thread % kSide] =
              static_cast<const From*>(a.from)[matrix + row * a.columns + column];
      }
    });
    block.phase([&](unsigned thread, State&) {
      for (int x = thread / kSide; x < kSide; x += kThreads / kSide) {
        const int64_t row = first_row + thread % kSide, column = first_column + x;
        if (row < a.rows && column < a.columns)
          from_float(to_float(square[thread % kSide * (kSide + 1) + x]),
                     static_cast<To*>(a.to)[matrix + column * a.rows + row]);
      }
    });
  }
};

}  // namespace vsr::cuda
