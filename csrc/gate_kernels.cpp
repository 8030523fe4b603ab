// A depthwise 3x3 convolution whose first half of channels gates the second through a GELU, in one pass over the image.
// The lanes of a vector are channels. Compiled once for each instruction set.

#pragma GCC diagnostic ignored "-Wunused-function"  // what only NAFNet's block needs
#include "gate.h"
#include "nafnet_block.h"

namespace vsr {
namespace gate {
namespace {

using namespace naf;  // vectors

typedef const float* Neighbours[kTaps];

struct Normal {  // the standard normal distribution at some values
  Vector below, density;
};

// Source: Abramowitz and Stegun, 26.2.17; the formula is within 7.5e-8.
VSR_INLINE Normal normal(Vector x) {
  const Vector density = 0.39894228f * exponential(-0.5f * x * x), t = 1.0f / (1.0f + 0.2316419f * (x < 0.0f ? -x : x));
  const Vector series = 0.319381530f + t * (-0.356563782f + t * (1.781477937f + t * (-1.821255978f + t * 1.330274429f)));
  const Vector tail = density * t * series;
  return {x < 0.0f ? tail : 1.0f - tail, density};
}

// Calls work(pixel, its neighbours in `image`) for each pixel of some rows. kMask: of the rows' numbers there.
template <int64_t kMask = -1, typename Work>
VSR_INLINE void each_pixel(const Gate& g, const float* image, int64_t first, int64_t last, const Work& work) {
  for (int64_t row = first; row < last; ++row) {
    for (int64_t x = 0, y = row % g.height; x < g.width; ++x) {
      Neighbours near;
      for (int tap = 0; tap < kTaps; ++tap) {
        const int64_t down = tap / 3 - 1, across = tap % 3 - 1;
        const bool inside = y + down >= 0 && y + down < g.height && x + across >= 0 && x + across < g.width;
        near[tap] = inside ? image + (((row + down) & kMask) * g.width + x + across) * 2 * g.half : g.zeros;
      }
      work(row * g.width + x, near);
    }
  }
}

// Calls work(first channel) for each vector of the output's channels; the last one may overlap the one before it.
template <typename Work>
VSR_INLINE void each_vector(int64_t channels, const Work& work) {
  for (int64_t at = 0; at < channels; at += kLanes) work(at + kLanes < channels ? at : channels - kLanes);
}

VSR_INLINE Vector convolved(const Gate& g, const Neighbours& near, int64_t at) {
  Vector sum = load(g.taps + kTaps * 2 * g.half + at);
#pragma GCC unroll 9
  for (int tap = 0; tap < kTaps; ++tap) sum += load(near[tap] + at) * load(g.taps + tap * 2 * g.half + at);
  return sum;
}

void forward(const Gate& given, float* out, int64_t first, int64_t last) {
  const Gate g = given;  // a copy, which no store can change
  each_pixel(g, g.x, first, last, [&](int64_t pixel, const Neighbours& near) VSR_LAMBDA {
    each_vector(g.half, [&](int64_t at) VSR_LAMBDA {
      const Vector gate = convolved(g, near, at), value = convolved(g, near, g.half + at);
      store(out + pixel * g.half + at, gate * normal(gate).below * value);
    });
  });
}

void through_gate(const Gate& given, const float* grad, float* inner, int64_t first, int64_t last) {
  const Gate g = given;
  each_pixel(g, g.x, first, last, [&](int64_t pixel, const Neighbours& near) VSR_LAMBDA {
    float* to = inner + pixel % (kRing * g.width) * 2 * g.half;
    each_vector(g.half, [&](int64_t at) VSR_LAMBDA {
      const Vector gate = convolved(g, near, at), value = convolved(g, near, g.half + at);
      const Vector from = load(grad + pixel * g.half + at);
      const Normal n = normal(gate);
      store(to + at, from * value * (n.below + gate * n.density));
      store(to + g.half + at, from * gate * n.below);
    });
  });
}

void through_taps(const Gate& g, const float* inner, float* grad_x, float* sums, int64_t first, int64_t last) {
  const int64_t channels = 2 * g.half;
  const float *image = g.x, *taps = g.taps;
  each_pixel<kRing - 1>(g, inner, first, last, [&](int64_t pixel, const Neighbours& near) VSR_LAMBDA {
    const auto some = [&]<typename T>(int64_t at, T sum) VSR_LAMBDA {  // a vector of channels, or one channel
      const auto get = [at](const float* from) VSR_LAMBDA {
        T value;
        std::memcpy(&value, from + at, sizeof(T));
        return value;
      };
      const auto put = [at](float* to, T value) VSR_LAMBDA { std::memcpy(to + at, &value, sizeof(T)); };
      const T x = get(image + pixel * channels);
#pragma GCC unroll 9
      for (int tap = 0; tap < kTaps; ++tap) {
        const T grad = get(near[kTaps - 1 - tap]);
        sum += grad * get(taps + tap * channels);
        put(sums + tap * channels, get(sums + tap * channels) + grad * x);
      }
      put(sums + kTaps * channels, get(sums + kTaps * channels) + get(near[kTaps / 2]));
      put(grad_x + pixel * channels, sum);
    };
    int64_t at = 0;
    for (; at + kLanes <= channels; at += kLanes) some(at, Vector{});
    for (; at < channels; ++at) some(at, 0.0f);
  });
}

}  // namespace

const Kernels& VSR_NAME(kernels_, VSR_ISA)() {
  static constexpr Kernels kernels = {&forward, &through_gate, &through_taps};
  return kernels;
}

}  // namespace gate
}  // namespace vsr
