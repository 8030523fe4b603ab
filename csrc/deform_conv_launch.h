// How the CUDA kernels of the deformable convolution cut their work: tiles, chunks, places in memory, bytes of shared
// memory, numbers of blocks. Plain C++, so that a machine without a GPU can check it.
//
// A tile is a rectangle of output pixels, 16 wide. A chunk is what is sampled and multiplied at a time: one kernel tap
// and `width` neighbouring input channels of one convolution group. Neither grows with the size of the kernel, so
// shared memory is bounded for every shape.
#pragma once

#include <algorithm>
#include <cstddef>

#include "deform_conv.h"

namespace vsr::cuda {

constexpr int kThreads = 256;         // of every block: eight warps, even where shared memory admits only one block
constexpr int kTileColumns = 16;      // 64 bytes of a float32 plane
constexpr int kWideChunk = 32;        // channels, where 16 bytes of channels are read at once
constexpr int kNarrowChunk = 16;      // where the channels of an offset group are not whole vectors: read one by one
constexpr int kGradientPixels = 64;   // tile of all kernels but the fused forward one
constexpr int kGradientOutputs = 64;  // output channels of a block of the weight gradient
constexpr int kMaxSlice = 128;        // output channels that the data gradient holds at a time
constexpr int kBlocksPerProcessor = 4;
constexpr int64_t kMaxBlocks = 2147483647;      // of gridDim.x
constexpr int64_t kMaxPartialBytes = 16 << 20;  // of the partial sums of the weight gradient

VSR_HD int64_t divide_up(int64_t a, int64_t b) { return (a + b - 1) / b; }
VSR_HD int64_t round_up(int64_t a, int64_t b) { return divide_up(a, b) * b; }

// A GPU has no instruction that divides. So numbers from 0 to 2^31 - 1 are divided by a multiplication and a shift
// (Granlund and Montgomery, 1994).
struct Divisor {
  int32_t value;
  uint32_t factor, shift;

  Divisor() = default;
  explicit Divisor(int64_t n) : value(int32_t(n)), shift(0) {
    while (int64_t(1) << shift < n) ++shift;
    factor = uint32_t((((uint64_t(1) << shift) - n) << 32) / n + 1);
  }
  friend VSR_HD int32_t operator/(int32_t n, const Divisor& d) {
    const uint32_t high = uint32_t(uint64_t(uint32_t(n)) * d.factor >> 32);
    return int32_t((high + uint32_t(n)) >> d.shift);
  }
  friend VSR_HD int32_t operator%(int32_t n, const Divisor& d) { return n - n / d * d.value; }
};

// The sizes of the inner loops, in 32 bits.
struct Problem {
  Geometry g;
  Divisor taps, kernel_w, groups;
  int32_t in_channels, mask_channels;
  int32_t pixels;               // of a channel of the output
  int32_t group_in, group_out;  // channels of a convolution group
  Divisor offset_in;            // input channels of a deformable group
  int32_t width;                // of a chunk
  Divisor parts;                // chunks that cover the channels of a convolution group
};

inline Problem make_problem(const Geometry& g, int width) {
  Problem p{};
  p.g = g;
  p.taps = Divisor(g.taps());
  p.kernel_w = Divisor(g.kernel_w);
  p.groups = Divisor(g.groups);
  p.in_channels = int32_t(g.in_channels);
  p.mask_channels = int32_t(g.deform_groups * g.taps());
  p.pixels = int32_t(g.pixels());
  p.group_in = int32_t(g.in_channels / g.groups);
  p.group_out = int32_t(g.out_channels / g.groups);
  p.offset_in = Divisor(g.in_channels / g.deform_groups);
  p.width = width;
  p.parts = Divisor(divide_up(p.group_in, width));
  return p;
}

struct Chunk {
  int32_t tap, i, j;                           // i, j: row and column of the tap
  int32_t group, part;                         // of the convolution
  int32_t first, channels;                     // first input channel (of all), and how many; < width in a last part
  int32_t first_offset_group, offset_groups;   // that its channels belong to
};

VSR_HD Chunk chunk_at(const Problem& p, int32_t tap, int32_t group, int32_t part) {
  Chunk c;
  c.tap = tap;
  c.i = tap / p.kernel_w;
  c.j = tap % p.kernel_w;
  c.group = group;
  c.part = part;
  c.first = group * p.group_in + part * p.width;
  const int32_t left = p.group_in - part * p.width;
  c.channels = left < p.width ? left : p.width;
  c.first_offset_group = c.first / p.offset_in;
  c.offset_groups = (c.first + c.channels - 1) / p.offset_in - c.first_offset_group + 1;
  return c;
}

// Chunk n of all, which are numbered by tap, then by group, then by part.
VSR_HD Chunk chunk_at(const Problem& p, int32_t n) {
  return chunk_at(p, n / p.parts / p.groups, n / p.parts % p.groups, n % p.parts);
}

// The most deformable groups that a chunk touches.
inline int most_offset_groups(const Problem& p) {
  int most = 1;
  for (int32_t group = 0; group < p.g.groups; ++group)
    for (int32_t part = 0; part < p.parts.value; ++part)
      most = std::max(most, chunk_at(p, 0, group, part).offset_groups);
  return most;
}

struct Tiling {
  int32_t rows;  // of a tile
  Divisor down, across;
  int64_t count;
};

inline Tiling tile_outputs(const Geometry& g, int pixels) {
  const int rows = pixels / kTileColumns;
  const int64_t down = divide_up(g.out_h, rows), across = divide_up(g.out_w, kTileColumns);
  return {rows, Divisor(down), Divisor(across), g.batch * down * across};
}

struct Tile {
  int32_t batch, row, column;  // of its first pixel
};

VSR_HD Tile tile_at(const Tiling& t, int32_t n) {
  const int32_t line = n / t.across;
  return {line / t.down, line % t.down * t.rows, n % t.across * kTileColumns};
}

struct Pixel {
  int32_t batch, row, column;
  bool inside;  // false: the tile hangs over the edge here
};

VSR_HD Pixel pixel_of(const Geometry& g, const Tile& tile, unsigned i) {
  const int32_t row = tile.row + i / kTileColumns, column = tile.column + i % kTileColumns;
  return {tile.batch, row, column, row < int32_t(g.out_h) && column < int32_t(g.out_w)};
}

// Where things lie, in elements. (What comes from outside has Strides.)
VSR_HD int64_t image_pixel(const Geometry& g, int64_t batch, int64_t y, int64_t x) {  // of a channels-last image: * c
  return (batch * g.height + y) * g.width + x;
}
VSR_HD int64_t output_pixel(const Geometry& g, int64_t batch, int64_t y, int64_t x) {  // of a channels-last output: * o
  return (batch * g.out_h + y) * g.out_w + x;
}

// Of a tap, in a contiguous offset and mask.
struct ShiftPlaces {
  int64_t dy, dx, mask;
};

VSR_HD ShiftPlaces shift_at(const Problem& p, const Pixel& pixel, int32_t mask_channel) {
  const int64_t plane = (int64_t(pixel.batch) * p.mask_channels + mask_channel) * p.pixels;
  const int32_t in_plane = pixel.row * int32_t(p.g.out_w) + pixel.column;
  return {2 * plane + in_plane, 2 * plane + p.pixels + in_plane, plane + in_plane};
}

VSR_HD int64_t weight_at(const Problem& p, int64_t matrix, int64_t out, int64_t in) {  // matrices as in Packing
  const int64_t group = matrix / p.taps.value, tap = matrix % p.taps.value;
  return ((group * p.group_out + out) * p.group_in + in) * p.taps.value + tap;
}

// Weights as the kernels read them: a matrix for each group and tap, padded with zeros to whole tiles.
struct Packing {
  int64_t rows, columns;
  VSR_HD int64_t matrix(const Problem& p, int64_t group, int64_t tap) const {
    return (group * p.taps.value + tap) * rows * columns;
  }
  VSR_HD int64_t size(const Problem& p) const { return p.g.groups * p.taps.value * rows * columns; }
};

// Parts of shared memory start at multiples of 128 bytes, and a row of a matrix is 16 bytes longer than its elements:
// eight threads that read 16 bytes each from neighbouring rows then meet no bank twice, and each tile of a matrix that
// a tensor core reads starts at a multiple of 32 bytes, as it must (8 rows are 128 bytes, or a multiple).
struct Shared {
  size_t bytes = 0;
  VSR_HD size_t take(size_t n) {
    const size_t at = bytes;
    bytes += (n + 127) / 128 * 128;
    return at;
  }
};

template <int kBytes>
VSR_HD constexpr int row_length(int elements) {
  return elements + 16 / kBytes;
}

// A tap has 16 bytes, and two more in an array of their own.
struct TapsShared {
  size_t places, corners;
};

VSR_HD TapsShared take_taps(Shared& s, int pixels, int offset_groups) {
  const size_t count = size_t(pixels) * offset_groups;
  const size_t places = s.take(18 * count);
  return {places, places + 16 * count};
}

struct ForwardShared {
  size_t columns, weight;
  TapsShared taps;
  size_t out, bytes;
};

template <int kBytes>
VSR_HD ForwardShared forward_shared(int pixels, int outputs, int width, int offset_groups) {
  Shared s;
  ForwardShared f;
  f.columns = s.take(size_t(pixels) * row_length<kBytes>(width) * kBytes);
  f.weight = s.take(size_t(width) * row_length<kBytes>(outputs) * kBytes);
  f.taps = take_taps(s, pixels, offset_groups);
  f.out = 0;  // used when the rest no longer is
  const size_t out_bytes = size_t(outputs) * pixels * 4;
  f.bytes = s.bytes < out_bytes ? out_bytes : s.bytes;
  return f;
}

// Float32 of EDVR takes exactly 32 KB here, so that a multiprocessor of capability 7.5 holds two blocks.
struct DataShared {
  size_t columns, carry[2], weight, grad;
  TapsShared taps;
  size_t bytes;
};

template <int kBytes>
VSR_HD DataShared data_shared(int width, int offset_groups, int slice) {
  Shared s;
  DataShared d;
  const size_t columns = size_t(kGradientPixels) * row_length<4>(width) * 4;
  const size_t weight = size_t(slice) * row_length<kBytes>(width) * kBytes;
  d.columns = d.weight = s.take(columns < weight ? weight : columns);
  for (size_t& carry : d.carry) carry = s.take(kGradientPixels * 3 * sizeof(float));
  d.grad = s.take(size_t(kGradientPixels) * row_length<kBytes>(slice) * kBytes);
  d.taps = take_taps(s, kGradientPixels, offset_groups);
  d.bytes = s.bytes;
  return d;
}

struct WeightShared {
  size_t grad, columns;
  TapsShared taps;
  size_t bytes;
};

template <int kBytes>
VSR_HD WeightShared weight_shared(int width, int offset_groups) {
  Shared s;
  WeightShared w;
  w.grad = s.take(size_t(kGradientPixels) * row_length<kBytes>(kGradientOutputs) * kBytes);
  w.columns = s.take(size_t(kGradientPixels) * row_length<kBytes>(width) * kBytes);
  w.taps = take_taps(s, kGradientPixels, offset_groups);
  w.bytes = s.bytes;
  return w;
}

struct ColumnsShared {  // of the kernels that do not multiply
  TapsShared taps;
  size_t gather_bytes, columns, carry[2], scatter_bytes;
};

VSR_HD ColumnsShared columns_shared(int width, int offset_groups) {
  Shared s;
  ColumnsShared c;
  c.taps = take_taps(s, kGradientPixels, offset_groups);
  c.gather_bytes = s.bytes;
  c.columns = s.take(size_t(kGradientPixels) * row_length<4>(width) * 4);
  for (size_t& carry : c.carry) carry = s.take(kGradientPixels * 3 * sizeof(float));
  c.scatter_bytes = s.bytes;
  return c;
}

// Whether 16 bytes of channels always belong to one group of each kind.
inline bool whole_vectors(const Geometry& g, int bytes) {
  const int64_t vector = 16 / bytes;
  return g.in_channels / g.groups % vector == 0 && g.in_channels / g.deform_groups % vector == 0;
}

// What a launch may use of a GPU.
struct Limits {
  int processors;
  size_t shared;  // bytes of a block: 64 KB on capability 7.5, 99 KB or more on newer ones
};

struct ForwardPlan {
  bool vectors;
  int pixels, outputs;  // of a tile: 32 x 64, 64 x 64 or 64 x 128
  int offset_groups;
  int64_t out_tiles;  // of a convolution group
  Problem problem;
  Tiling tiling;
  Packing packing;  // rows: input channels, columns: output channels
  int64_t blocks;
  size_t shared;  // bytes of a block
};

// Small tiles where larger ones would leave processors idle; 128 output channels, which are sampled once instead of
// twice, where there are that many and enough blocks. `compact`: the tiles between these take float32 in narrow chunks,
// which need more barriers, but less of the cache that the blocks of a processor share.
inline ForwardPlan plan_forward(const Geometry& g, int bytes, Limits limits, bool compact) {
  ForwardPlan f{};
  f.vectors = whole_vectors(g, bytes);
  f.pixels = 64;
  f.outputs = 64;
  int width = kWideChunk;
  const int64_t group_out = g.out_channels / g.groups;
  const auto blocks = [&](int pixels, int outputs) {
    return tile_outputs(g, pixels).count * g.groups * divide_up(group_out, outputs);
  };
  const auto fills = [&](int pixels, int outputs) { return blocks(pixels, outputs) >= 2 * limits.processors; };
  if (!f.vectors) {
    width = kNarrowChunk;
  } else if (group_out > 64 && fills(64, 128)) {
    f.outputs = 128;
  } else if (!fills(64, 64)) {
    f.pixels = 32;
  } else if (compact && bytes == 4) {
    width = kNarrowChunk;
  }
  f.problem = make_problem(g, width);
  f.offset_groups = most_offset_groups(f.problem);
  f.tiling = tile_outputs(g, f.pixels);
  f.out_tiles = divide_up(f.problem.group_out, f.outputs);
  f.packing = {int64_t(f.problem.parts.value) * f.problem.width, f.out_tiles * f.outputs};
  f.blocks = blocks(f.pixels, f.outputs);
  const auto shared = bytes == 4 ? forward_shared<4> : forward_shared<2>;
  f.shared = shared(f.pixels, f.outputs, f.problem.width, f.offset_groups).bytes;
  return f;
}

// Where tiles alone would leave processors idle, several blocks share the taps of a tile.
inline int share_taps(const Geometry& g, int64_t tiles, Limits limits) {
  const int64_t wanted = int64_t(kBlocksPerProcessor) * limits.processors;
  return int(std::clamp<int64_t>(divide_up(wanted, std::max<int64_t>(1, tiles)), 1, g.taps()));
}

struct BackwardPlan {
  bool vectors;
  int offset_groups;
  Problem problem;
  Tiling tiling;
  // Gradients of input, offset and mask: a block takes a tile and a share of the taps.
  int slice, slices;  // output channels at a time
  int tap_shares;
  Packing packing;  // rows: output channels, columns: input channels
  int64_t data_blocks;
  // Gradient of the weight: a block takes a chunk, a tile of output channels and a share of the pixels' tiles.
  int64_t out_tiles, shares;
  Packing partial;  // rows: input channels, columns: output channels
  int64_t weight_blocks;
};

inline BackwardPlan plan_backward(const Geometry& g, int bytes, Limits limits) {
  BackwardPlan b{};
  b.vectors = whole_vectors(g, bytes);
  b.problem = make_problem(g, b.vectors ? kWideChunk : kNarrowChunk);
  b.offset_groups = most_offset_groups(b.problem);
  b.tiling = tile_outputs(g, kGradientPixels);
  const Problem& p = b.problem;
  const int64_t wanted = int64_t(kBlocksPerProcessor) * limits.processors;

  b.slice = int(std::min<int64_t>(kMaxSlice, round_up(p.group_out, 16)));
  const auto shared = bytes == 4 ? data_shared<4> : data_shared<2>;
  while (b.slice > 16 && shared(p.width, b.offset_groups, b.slice).bytes > limits.shared)
    b.slice = int(round_up(b.slice / 2, 16));
  b.slices = int(divide_up(p.group_out, b.slice));
  b.packing = {int64_t(b.slice) * b.slices, int64_t(p.parts.value) * p.width};
  b.tap_shares = share_taps(g, b.tiling.count, limits);
  b.data_blocks = b.tiling.count * b.tap_shares;

  b.out_tiles = divide_up(p.group_out, kGradientOutputs);
  b.partial = {int64_t(p.parts.value) * p.width, b.out_tiles * kGradientOutputs};
  const int64_t chunks = g.groups * g.taps() * p.parts.value * b.out_tiles;
  const int64_t room = std::max<int64_t>(1, kMaxPartialBytes / (4 * b.partial.size(p)));
  b.shares = std::clamp<int64_t>(divide_up(wanted, chunks), 1, std::min(room, std::max<int64_t>(1, b.tiling.count)));
  b.weight_blocks = chunks * b.shares;
  return b;
}

// Share s of n things begins here, and ends where share s + 1 begins.
VSR_HD int32_t share_begin(int32_t n, int32_t shares, int32_t s) {
  return n / shares * s + (s < n % shares ? s : n % shares);
}

struct ChunkRange {
  int32_t first, last;  // `last` is the first of the next share
};

// The chunks of one share of the taps.
VSR_HD ChunkRange chunks_of_share(const Problem& p, int32_t tap_shares, int32_t share) {
  const int32_t in_tap = p.groups.value * p.parts.value;
  const int32_t first_tap = share_begin(p.taps.value, tap_shares, share);
  const int32_t last_tap = share_begin(p.taps.value, tap_shares, share + 1);
  return {first_tap * in_tap, last_tap * in_tap};
}

}  // namespace vsr::cuda
