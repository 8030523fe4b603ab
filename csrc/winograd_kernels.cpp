// Convolutions by Winograd's minimal filtering, F(4x4, 3x3): 36 products for 16 pixels, where the plain sum takes 144.
// Larger kernels are sums of 3x3 blocks, each of which reads the image from a different offset. Compiled once for each
// instruction set. Source: Lavin and Gray, CVPR 2016, arXiv:1509.09308.
//
// Input tiles of 6x6 pixels, the kernels and the products are polynomials' values at 0, +-p, +-1/p and infinity. With
// p = sqrt(1/2) rounding errors are a fraction of those with the usual 1 and 2: all powers are near 1.
//
// A tile is scattered over too many rows for the CPU to predict, so each one prefetches the pixels of the next.

#pragma GCC diagnostic ignored "-Wunused-function"  // what only NAFNet's block needs
#include "nafnet_block.h"
#include "winograd.h"

namespace vsr {
namespace winograd {
namespace {

using namespace naf;  // vectors and their products

constexpr int kPoints = 36, kSide = 6, kInner = 4;
constexpr int64_t kTileBytes = 256 << 10;  // of the input tiles that are multiplied together; fits the L2 cache
constexpr int64_t kTogether = 8 * kRows;   // the most of these tiles
constexpr int64_t kSummed = 48;            // tiles that are multiplied together for the gradient of the weights
constexpr int64_t kGap = 16;               // floats that keep the 36 parts of a buffer from sharing lines of the cache
constexpr int kAhead = 512;                // floats of weights to prefetch: they seldom all fit the L2 cache
constexpr float kNear = 0.70710678f, kFar = 1.41421356f;  // p, 1 / p; their squares are 1/2 and 2

int64_t strips(const Convolution& c) { return (c.outputs + kStrip - 1) / kStrip; }

int64_t blocks(const Convolution& c) { return (c.side + 2) / 3; }  // of a kernel's side

int64_t point_weights(const Convolution& c) { return c.inputs * kStrip + kGap; }  // of a strip

int64_t block_weights(const Convolution& c) { return kPoints * point_weights(c); }

int64_t packed(const Convolution& c) { return strips(c) * blocks(c) * blocks(c) * block_weights(c); }

// Tiles that are worked on together.
int64_t together(const Convolution& c) {
  const int64_t fitting = kTileBytes / int64_t(kPoints * sizeof(float)) / c.inputs / kRows * kRows;
  return fitting < kRows ? kRows : fitting > kTogether ? kTogether : fitting;
}

struct Scratch {  // steps between the 36 parts, and the whole
  int64_t row, inputs, outputs;
  explicit Scratch(const Convolution& c)
      : row(rounded(c.inputs, kLanes)), inputs(together(c) * row + kGap), outputs(together(c) * kStrip + kGap) {}
};

int64_t scratch(const Convolution& c) {
  const Scratch s(c);
  return kPoints * (s.inputs + s.row + s.outputs * (blocks(c) > 1 ? strips(c) : 1));
}

// ---- transforms of six values in one dimension ----

VSR_INLINE void of_input(const Vector (&d)[kSide], Vector (&to)[kSide]) {
  const Vector near_even = d[4] - 2.0f * d[2], near_odd = kNear * d[3] - kFar * d[1];
  const Vector far_even = d[4] - 0.5f * d[2], far_odd = kFar * d[3] - kNear * d[1];
  to[0] = d[0] - 2.5f * d[2] + d[4];
  to[1] = near_even + near_odd;
  to[2] = near_even - near_odd;
  to[3] = far_even + far_odd;
  to[4] = far_even - far_odd;
  to[5] = d[1] - 2.5f * d[3] + d[5];
}

// Three values of a kernel: divided by the products of the points' distances.
VSR_INLINE void of_kernel(const Vector (&g)[3], Vector (&to)[kSide]) {
  const Vector near_even = -2.0f / 3 * (g[0] + 0.5f * g[2]), near_odd = -2.0f / 3 * kNear * g[1];
  const Vector far_even = 1.0f / 6 * (g[0] + 2.0f * g[2]), far_odd = 1.0f / 6 * kFar * g[1];
  to[0] = g[0];
  to[1] = near_even + near_odd;
  to[2] = near_even - near_odd;
  to[3] = far_even + far_odd;
  to[4] = far_even - far_odd;
  to[5] = g[2];
}

VSR_INLINE void of_output(const Vector (&m)[kSide], Vector (&to)[kInner]) {
  const Vector near_sum = m[1] + m[2], near_difference = kNear * (m[1] - m[2]);
  const Vector far_sum = m[3] + m[4], far_difference = kFar * (m[3] - m[4]);
  to[0] = m[0] + near_sum + far_sum;
  to[1] = near_difference + far_difference;
  to[2] = 0.5f * near_sum + 2.0f * far_sum;
  to[3] = 0.5f * near_difference + 2.0f * far_difference + m[5];
}

// The other way round, for gradients: from four values of the output's, to three of a kernel's.
VSR_INLINE void of_output_gradient(const Vector (&g)[kInner], Vector (&to)[kSide]) {
  const Vector near_even = g[0] + 0.5f * g[2], near_odd = kNear * (g[1] + 0.5f * g[3]);
  const Vector far_even = g[0] + 2.0f * g[2], far_odd = kFar * (g[1] + 2.0f * g[3]);
  to[0] = g[0];
  to[1] = near_even + near_odd;
  to[2] = near_even - near_odd;
  to[3] = far_even + far_odd;
  to[4] = far_even - far_odd;
  to[5] = g[3];
}

VSR_INLINE void to_kernel_gradient(const Vector (&m)[kSide], Vector (&to)[3]) {
  const Vector near_sum = -1.0f / 3 * (m[1] + m[2]), far_sum = 1.0f / 6 * (m[3] + m[4]);
  to[0] = m[0] + 2.0f * near_sum + far_sum;
  to[1] = -2.0f / 3 * kNear * (m[1] - m[2]) + 1.0f / 6 * kFar * (m[3] - m[4]);
  to[2] = near_sum + 2.0f * far_sum + m[5];
}

// ---- weights ----

// Writes the 36 values of one block of the kernels from `input` to `n` outputs. `weight`: of the first of these.
void transform_kernels(const Convolution& c, const float* weight, int64_t n, int64_t down, int64_t across, float* to) {
  float taps[9][kLanes] = {};
  for (int64_t lane = 0; lane < n; ++lane)
    for (int64_t i = 0; i < 3 && down + i < c.side; ++i)
      for (int64_t j = 0; j < 3 && across + j < c.side; ++j)
        taps[3 * i + j][lane] = weight[(lane * c.inputs * c.side + down + i) * c.side + across + j];
  Vector rows[3][kSide];
  for (int i = 0; i < 3; ++i) of_kernel({load(taps[3 * i]), load(taps[3 * i + 1]), load(taps[3 * i + 2])}, rows[i]);
  for (int j = 0; j < kSide; ++j) {
    Vector column[kSide];
    of_kernel({rows[0][j], rows[1][j], rows[2][j]}, column);
    for (int i = 0; i < kSide; ++i) store(to + (i * kSide + j) * point_weights(c), column[i]);
  }
}

// Strips: (outputs / kStrip, blocks, blocks, 36, inputs, kStrip), with a gap after each of the 36.
void pack(const Convolution& c, const float* weight, float* packed, int64_t first, int64_t last) {
  const int64_t n = blocks(c), taps = c.side * c.side;
  for (int64_t i = first * n * n; i < last * n * n; ++i) {
    for (int64_t half = 0; half < kStrip; half += kLanes) {
      const int64_t output = i / (n * n) * kStrip + half, left = c.outputs - output;
      for (int64_t input = 0; input < c.inputs; ++input)
        transform_kernels(c, weight + (output * c.inputs + input) * taps, left < kLanes ? left : kLanes, i / n % n * 3,
                          i % n * 3, packed + i * block_weights(c) + input * kStrip + half);
    }
  }
}

// ---- images ----

struct Place {  // of a tile: its sample, and its upper left pixel of the output
  int64_t sample, y, x;
};

// Writes the places of `tiles` tiles from number `first` on.
void find_places(const Convolution& c, int64_t first, int64_t tiles, Place* places) {
  const int64_t across = (c.width + kInner - 1) / kInner, down = (c.height + kInner - 1) / kInner;
  Place next{first / (across * down), first / across % down * kInner, first % across * kInner};
  for (int64_t t = 0; t < tiles; ++t) {
    places[t] = next;
    if ((next.x += kInner) < c.width) continue;
    next = next.y + kInner < c.height ? Place{next.sample, next.y + kInner, 0} : Place{next.sample + 1, 0, 0};
  }
}

// Writes the 36 values of each channel of a tile, `step` apart. `row`, `column`: steps between its pixels.
void transform_input(const float* from, int64_t row, int64_t column, int64_t channels, float* to, int64_t step) {
  for (int64_t at = 0; at < channels; at += kLanes) {
    Vector half[kSide][kSide];
    for (int j = 0; j < kSide; ++j) {
      Vector pixels[kSide], values[kSide];
#pragma GCC unroll 6
      for (int i = 0; i < kSide; ++i) {
        pixels[i] = load(from + i * row + j * column + at);
        if (j >= kSide - kInner) __builtin_prefetch(from + i * row + (j + kInner) * column + at);
      }
      of_input(pixels, values);
#pragma GCC unroll 6
      for (int i = 0; i < kSide; ++i) half[i][j] = values[i];
    }
    for (int i = 0; i < kSide; ++i) {
      Vector values[kSide];
      of_input(half[i], values);
#pragma GCC unroll 6
      for (int j = 0; j < kSide; ++j) store(to + (i * kSide + j) * step + at, values[j]);
    }
  }
}

// The same for the tile that a block of the kernel sees from a place. Pixels beyond the image are zeros.
void read_tile(const Convolution& c, const Place& place, int64_t down, int64_t across, const float* x, float* patch,
               int64_t row, float* to, int64_t step) {
  const int64_t y = place.y - c.side / 2 + down, left = place.x - c.side / 2 + across;
  const float* image = x + place.sample * c.height * c.width * c.inputs;
  const bool inside = y >= 0 && left >= 0 && y + kSide <= c.height && left + kSide <= c.width;
  // The last vector of a pixel may reach into the next ones. No product uses these lanes, but they must be in the image.
  const int64_t last = (y + kSide - 1) * c.width + left + kSide - 1;
  if (inside && last * c.inputs + row <= c.height * c.width * c.inputs) {
    transform_input(image + (y * c.width + left) * c.inputs, c.width * c.inputs, c.inputs, c.inputs, to, step);
    return;
  }
  std::memset(patch, 0, kPoints * row * sizeof(float));
  for (int64_t i = 0; i < kSide; ++i)
    for (int64_t j = 0; j < kSide; ++j)
      if (y + i >= 0 && y + i < c.height && left + j >= 0 && left + j < c.width)
        std::memcpy(patch + (i * kSide + j) * row, image + ((y + i) * c.width + left + j) * c.inputs,
                    c.inputs * sizeof(float));
  transform_input(patch, kSide * row, row, row, to, step);
}

// Turns the products of a tile, `step` apart, into pixels of `n` outputs from `output` on.
void write_tile(const Convolution& c, const Place& place, const float* products, int64_t step, int64_t output,
                int64_t n, Vector bias, const float* add, float* out) {
  Vector half[kInner][kSide];
  for (int j = 0; j < kSide; ++j) {
    Vector values[kSide], pixels[kInner];
#pragma GCC unroll 6
    for (int i = 0; i < kSide; ++i) values[i] = load(products + (i * kSide + j) * step);
    of_output(values, pixels);
#pragma GCC unroll 4
    for (int i = 0; i < kInner; ++i) half[i][j] = pixels[i];
  }
  for (int64_t i = 0; i < kInner && place.y + i < c.height; ++i) {
    Vector pixels[kInner];
    of_output(half[i], pixels);
    int64_t at = (((place.sample * c.height + place.y + i) * c.width) + place.x) * c.outputs + output;
    for (int64_t j = 0; j < kInner && place.x + j < c.width; ++j, at += c.outputs) {
      Vector value = pixels[j] + bias;
      value = value > 0.0f ? value : value * c.slope;
      __builtin_prefetch(out + at + kInner * c.outputs, 1);
      if (n == kLanes) {
        store(out + at, add ? value + load(add + at) : value);
      } else {
        for (int64_t lane = 0; lane < n; ++lane) out[at + lane] = value[lane] + (add ? add[at + lane] : 0.0f);
      }
    }
  }
}

// Products of `tiles` rows (tiles, inputs) and a strip of the weights; `more`: added to what is there.
void multiply_tiles(int64_t tiles, int64_t inputs, int64_t row, const float* from, const float* weights, bool more,
                    float* to) {
  in_blocks<kRows>(0, tiles, [&](int64_t first, int64_t number) VSR_LAMBDA {
    with_constant<kRows>(number, [&]<int M>() VSR_LAMBDA {
      const float* rows[M];
      Vector sum[M][2] = {};
#pragma GCC unroll 16
      for (int i = 0; i < M; ++i) rows[i] = from + (first + i) * row;
      multiply<M, kAhead>(inputs, rows, weights, sum);
#pragma GCC unroll 16
      for (int i = 0; i < M; ++i) {
        float* place = to + (first + i) * kStrip;
        store(place, more ? sum[i][0] + load(place) : sum[i][0]);
        store(place + kLanes, more ? sum[i][1] + load(place + kLanes) : sum[i][1]);
      }
    });
  });
}

void run(const Convolution& c, const float* packed, const float* x, const float* add, float* out, int64_t first,
         int64_t last, float* scratch) {
  const Scratch s(c);
  float *inputs = scratch, *patch = inputs + kPoints * s.inputs, *results = patch + kPoints * s.row;
  const int64_t most = together(c), n = blocks(c);
  for (int64_t begin = first; begin < last; begin += most) {
    const int64_t tiles = last - begin < most ? last - begin : most;
    Place places[kTogether];
    find_places(c, begin, tiles, places);
    for (int64_t block = 0; block < n * n; ++block) {
      for (int64_t t = 0; t < tiles; ++t)
        read_tile(c, places[t], block / n * 3, block % n * 3, x, patch, s.row, inputs + t * s.row, s.inputs);
      for (int64_t strip = 0; strip < strips(c); ++strip) {
        float* products = results + (n > 1 ? strip * kPoints * s.outputs : 0);
        const float* weights = packed + (strip * n * n + block) * block_weights(c);
        for (int point = 0; point < kPoints; ++point)
          multiply_tiles(tiles, c.inputs, s.row, inputs + point * s.inputs, weights + point * point_weights(c),
                         block > 0, products + point * s.outputs);
        for (int64_t half = 0; half < kStrip && block + 1 == n * n; half += kLanes) {
          const int64_t output = strip * kStrip + half, left = c.outputs - output;
          Vector bias = {};
          for (int64_t lane = 0; c.bias && lane < kLanes && lane < left; ++lane) bias[lane] = c.bias[output + lane];
          for (int64_t t = 0; t < tiles && left > 0; ++t)
            write_tile(c, places[t], products + t * kStrip + half, s.outputs, output,
                       left < kLanes ? left : kLanes, bias, add, out);
        }
      }
    }
  }
}

// ---- the gradient of the weights ----

struct SumScratch {  // the same for sum()
  int64_t row, strips_row, inputs, outputs;
  explicit SumScratch(const Convolution& c)
      : row(rounded(c.inputs, kLanes)), strips_row(strips(c) * kStrip), inputs(kSummed * row + kGap),
        outputs(kSummed * strips_row + kGap) {}
};

int64_t sum_scratch(const Convolution& c) {
  const SumScratch s(c);
  return kPoints * (s.inputs + s.outputs + s.row);
}

// Writes the 36 values of the gradient of a tile's output, `step` apart.
void read_gradient(const Convolution& c, const Place& place, const float* grad, float* to, int64_t step) {
  for (int64_t output = 0; output < c.outputs; output += kLanes) {
    const int64_t left = c.outputs - output;
    Vector half[kInner][kSide];
    for (int64_t i = 0; i < kInner; ++i) {
      Vector pixels[kInner] = {};
      for (int64_t j = 0; j < kInner && place.y + i < c.height && place.x + j < c.width; ++j) {
        const float* from =
            grad + (((place.sample * c.height + place.y + i) * c.width) + place.x + j) * c.outputs + output;
        if (left >= kLanes) {
          pixels[j] = load(from);
          __builtin_prefetch(from + kInner * c.outputs);
        } else {
          for (int64_t lane = 0; lane < left; ++lane) pixels[j][lane] = from[lane];
        }
      }
      of_output_gradient(pixels, half[i]);
    }
    for (int j = 0; j < kSide; ++j) {
      Vector values[kSide];
      of_output_gradient({half[0][j], half[1][j], half[2][j], half[3][j]}, values);
#pragma GCC unroll 6
      for (int i = 0; i < kSide; ++i) store(to + (i * kSide + j) * step + output, values[i]);
    }
  }
}

// sums (inputs, kStrip) += the products of each tile's inputs and outputs.
void add_products(int64_t tiles, int64_t channels, const float* inputs, int64_t row, const float* outputs,
                  int64_t strips_row, float* sums) {
  in_blocks<kRows>(0, channels, [&](int64_t first, int64_t number) VSR_LAMBDA {
    with_constant<kRows>(number, [&]<int M>() VSR_LAMBDA {
      Vector sum[M][2];
      float* place = sums + first * kStrip;
#pragma GCC unroll 16
      for (int i = 0; i < M; ++i) {
        sum[i][0] = load(place + i * kStrip);
        sum[i][1] = load(place + i * kStrip + kLanes);
        for (int at = 0; at < kStrip; at += kLine) __builtin_prefetch(place + (M + i) * kStrip + at, 1);
      }
      for (int64_t t = 0; t < tiles; ++t) {
        const float* input = inputs + t * row + first;
        const Vector low = load(outputs + t * strips_row), high = load(outputs + t * strips_row + kLanes);
        __builtin_prefetch(input + 2 * M - 1);  // for the next block, like the sums
#pragma GCC unroll 16
        for (int i = 0; i < M; ++i) {
          sum[i][0] += input[i] * low;
          sum[i][1] += input[i] * high;
        }
      }
#pragma GCC unroll 16
      for (int i = 0; i < M; ++i) {
        store(place + i * kStrip, sum[i][0]);
        store(place + i * kStrip + kLanes, sum[i][1]);
      }
    });
  });
}

void sum(const Convolution& c, const float* x, const float* grad, int64_t first, int64_t last, float* sums,
         float* scratch) {
  const SumScratch s(c);
  const int64_t n = blocks(c);
  float *inputs = scratch, *outputs = inputs + kPoints * s.inputs, *patch = outputs + kPoints * s.outputs;
  std::memset(outputs, 0, kPoints * s.outputs * sizeof(float));  // the last strip may be wider than the last vector
  for (int64_t begin = first; begin < last; begin += kSummed) {
    const int64_t tiles = last - begin < kSummed ? last - begin : kSummed;
    Place places[kSummed];
    find_places(c, begin, tiles, places);
    for (int64_t t = 0; t < tiles; ++t)
      read_gradient(c, places[t], grad, outputs + t * s.strips_row, s.outputs);
    for (int64_t block = 0; block < n * n; ++block) {
      for (int64_t t = 0; t < tiles; ++t)
        read_tile(c, places[t], block / n * 3, block % n * 3, x, patch, s.row, inputs + t * s.row, s.inputs);
      for (int point = 0; point < kPoints; ++point)
        for (int64_t strip = 0; strip < strips(c); ++strip)
          add_products(tiles, c.inputs, inputs + point * s.inputs, s.row, outputs + point * s.outputs + strip * kStrip,
                       s.strips_row, sums + (strip * n * n + block) * block_weights(c) + point * point_weights(c));
    }
  }
}

void unpack(const Convolution& c, const float* sums, float* grad_weight, int64_t first, int64_t last) {
  const int64_t n = blocks(c);
  for (int64_t i = first * n * n * c.inputs; i < last * n * n * c.inputs; ++i) {
    const int64_t input = i % c.inputs, block = i / c.inputs, down = block / n % n * 3, across = block % n * 3;
    for (int64_t half = 0; half < kStrip; half += kLanes) {
      const float* from = sums + block * block_weights(c) + input * kStrip + half;
      Vector rows[3][kSide], taps[3][3];
      for (int j = 0; j < kSide; ++j) {
        Vector values[kSide], column[3];
        for (int k = 0; k < kSide; ++k) values[k] = load(from + (k * kSide + j) * point_weights(c));
        to_kernel_gradient(values, column);
        for (int k = 0; k < 3; ++k) rows[k][j] = column[k];
      }
      for (int k = 0; k < 3; ++k) to_kernel_gradient(rows[k], taps[k]);
      const int64_t output = block / (n * n) * kStrip + half;
      for (int64_t lane = 0; lane < kLanes && output + lane < c.outputs; ++lane)
        for (int64_t k = 0; k < 3 && down + k < c.side; ++k)
          for (int64_t j = 0; j < 3 && across + j < c.side; ++j)
            grad_weight[(((output + lane) * c.inputs + input) * c.side + down + k) * c.side + across + j] =
                taps[k][j][lane];
    }
  }
}

}  // namespace

const Kernels& VSR_NAME(kernels_, VSR_ISA)() {
  static constexpr Kernels kernels = {&packed, &scratch, &strips, &pack, &run, &sum_scratch, &sum, &unpack};
  return kernels;
}

}  // namespace winograd
}  // namespace vsr
