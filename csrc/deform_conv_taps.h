// Shared by the CUDA kernels of the deformable convolution: the positions where a tile's taps read, and the columns.
#pragma once

#include "deform_conv_block.h"

namespace vsr::cuda {

// Input of every kernel.
struct Inputs {
  Problem problem;
  Tiling tiling;
  int32_t offset_groups;  // the most of any chunk: what shared memory is laid out for
  Scalar offset_type, mask_type;
  const void* image;  // channels last, (b, h, w, c)
  const void* offset;
  const void* mask;  // or null
  Strides offset_strides, mask_strides;

  // Offsets and mask are usually float32, also under autocast.
  VSR_DEVICE bool is_usual() const { return mask && offset_type == Scalar::float32 && mask_type == Scalar::float32; }
};

// Shared memory is 128-byte aligned.
template <typename T>
VSR_DEVICE T* part(char* shared, size_t at) {
  return reinterpret_cast<T*>(shared + at);
}

// A tap of one deformable group at one output pixel.
struct alignas(16) Tap {
  int32_t base;  // number of the upper left of its four pixels in their image; it may lie outside
  float down, right, mask;
};
static_assert(sizeof(Tap) == 16);

// The weights of its four corners, times the mask.
VSR_DEVICE Vector<float, 4> weights_of(const Tap& tap) {
  const float upper = (1 - tap.down) * tap.mask, lower = tap.down * tap.mask, left = 1 - tap.right;
  return {upper * left, upper * tap.right, lower * left, lower * tap.right};
}

// The taps of a chunk for a tile, in shared memory.
struct Taps {
  Tap* places;
  uint16_t* corners;  // bit n: corner n lies in the image, in the order of Corners
  int groups;         // of a pixel

  VSR_DEVICE Taps(char* shared, const TapsShared& at, int offset_groups)
      : places(part<Tap>(shared, at.places)), corners(part<uint16_t>(shared, at.corners)), groups(offset_groups) {}
  VSR_DEVICE int index(int pixel, int local) const { return pixel * groups + local; }
};

// The deformable group of a channel of a chunk, counted from the first of the chunk.
VSR_DEVICE int local_group(const Problem& p, const Chunk& chunk, int channel) {
  return (chunk.first + channel) / p.offset_in - chunk.first_offset_group;
}

// Offset and mask of a tap, or their gradients.
struct Shift {
  float dy, dx, mask;
};

VSR_DEVICE Shift read_shift(const Inputs& in, const Pixel& pixel, int32_t tap, int32_t group) {
  const int32_t channel = group * in.problem.taps.value + tap;
  const int64_t dy = in.offset_strides.at(pixel.batch, 2 * channel, pixel.row, pixel.column);
  const int64_t dx = dy + in.offset_strides.channel;
  const int64_t mask = in.mask_strides.at(pixel.batch, channel, pixel.row, pixel.column);
  // The usual case has no branch between its three reads, so that they are under way together.
  if (in.is_usual()) {
    const float* offsets = static_cast<const float*>(in.offset);
    return {offsets[dy], offsets[dx], static_cast<const float*>(in.mask)[mask]};
  }
  return {read(in.offset, dy, in.offset_type), read(in.offset, dx, in.offset_type),
          in.mask ? read(in.mask, mask, in.mask_type) : 1};
}

// Once for each deformable group of the chunk, not for each of its channels. Neighbouring threads take neighbouring
// pixels: so offsets are read.
template <int kPixels>
VSR_DEVICE void find_taps(unsigned thread, const Inputs& in, const Tile& tile, const Chunk& chunk, const Taps& taps) {
  const Geometry& g = in.problem.g;
  const int32_t height = int32_t(g.height), width = int32_t(g.width);
  const Pixel pixel = pixel_of(g, tile, thread % kPixels);
  VSR_UNROLL_BY(1)
  for (int local = thread / kPixels; local < chunk.offset_groups; local += kThreads / kPixels) {
    Tap tap{};
    int corners = 0;
    if (pixel.inside) {
      const Shift shift = read_shift(in, pixel, chunk.tap, chunk.first_offset_group + local);
      const float y = float(int32_t(g.regular_y(pixel.row, chunk.i))) + shift.dy;
      const float x = float(int32_t(g.regular_x(pixel.column, chunk.j))) + shift.dx;
      const Place<float> place = locate(y, x, float(height), float(width));
      tap = {place.top * width + place.left, place.down, place.right, shift.mask};
      const int rows = (place.top >= 0 ? 0b0011 : 0) | (place.top + 1 < height ? 0b1100 : 0);
      const int columns = (place.left >= 0 ? 0b0101 : 0) | (place.left + 1 < width ? 0b1010 : 0);
      corners = place.inside != 0 ? rows & columns : 0;
    }
    const int at = taps.index(thread % kPixels, local);
    taps.places[at] = tap;
    taps.corners[at] = uint16_t(corners);
  }
}

// One image of a channels-last tensor: the input, or its gradient. It counts in bytes, which leaves one addition from
// a corner of a tap to the next.
template <typename T>
class Image {
 public:
  VSR_DEVICE Image(const Problem& p, T* tensor, int32_t batch)
      : first_(tensor + image_pixel(p.g, batch, 0, 0) * p.g.in_channels),
        step_(p.in_channels * int32_t(sizeof(T))),
        line_(p.g.width * step_) {}

  VSR_DEVICE T* at(const Tap& tap, int corner, int32_t channel) const {
    Byte* place = reinterpret_cast<Byte*>(first_ + channel) + int64_t(tap.base) * step_;
    if (corner / 2) place += line_;
    if (corner % 2) place += step_;
    return reinterpret_cast<T*>(place);
  }

 private:
  using Byte = std::conditional_t<std::is_const_v<T>, const char, char>;
  T* first_;
  int32_t step_;  // from a pixel to the next
  int64_t line_;  // from a row to the next
};

// Read kVector neighbouring channels of the four pixels of a tap, zeros outside the image.
template <int kVector, typename Element>
VSR_DEVICE void read_corners(const Image<const Element>& image, const Tap& tap, int corners, int32_t channel,
                             Vector<Element, kVector> (&v)[4]) {
  VSR_UNROLL
  for (int n = 0; n < 4; ++n) v[n] = load_if<kVector>(corners >> n & 1, image.at(tap, n, channel));
}

// The values of a tap, from those of its four pixels.
template <typename Math, int kVector, typename Element>
VSR_DEVICE Vector<Element, kVector> blend(const Tap& tap, const Vector<Element, kVector> (&v)[4]) {
  const Vector<float, 4> weights = weights_of(tap);
  Vector<Element, kVector> out;
  VSR_UNROLL
  for (int c = 0; c < kVector; ++c) {
    float sum = 0;
    VSR_UNROLL
    for (int corner = 0; corner < 4; ++corner) sum += to_float(v[corner].at[c]) * weights.at[corner];
    out.at[c] = Math::make(sum);
  }
  return out;
}

// Call put(pixel, channel, values) for the columns (kPixels, kWidth) of a chunk, kVector channels at a time.
// Neighbouring threads take neighbouring channels of a pixel: eight of float32 are one sector of memory, and the chunk
// is one cache line. In an image with its channels apart each of them would need a separate sector, unless neighbouring
// outputs happen to read neighbouring pixels; so an image that is not channels last is copied first, which costs one
// pass of reading and writing it against the 36 reads of each pixel that a 3 x 3 kernel makes.
template <typename Math, int kPixels, int kWidth, int kVector, typename Put>
VSR_DEVICE void each_sample(unsigned thread, const Inputs& in, const Tile& tile, const Chunk& chunk, const Taps& taps,
                            Put put) {
  using Element = typename Math::Element;
  constexpr int kVectors = kWidth / kVector, kStep = kThreads / kVectors, kOwn = (kPixels + kStep - 1) / kStep;
  const int first_pixel = thread / kVectors, channel = thread % kVectors * kVector;
  if (kStep > kPixels && first_pixel >= kPixels) return;
  const bool used = channel < chunk.channels;
  const int local = used ? local_group(in.problem, chunk, channel) : 0;
  const Image image(in.problem, static_cast<const Element*>(in.image), tile.batch);

  // All reads of the thread are under way before the first is needed.
  Tap tap[kOwn];
  Vector<Element, kVector> v[kOwn][4];
  VSR_UNROLL
  for (int n = 0; n < kOwn; ++n) {
    const int at = taps.index(first_pixel + n * kStep, local);
    tap[n] = taps.places[at];
    read_corners(image, tap[n], used ? taps.corners[at] : 0, chunk.first + channel, v[n]);
  }
  VSR_UNROLL
  for (int n = 0; n < kOwn; ++n) {
    if (!used) tap[n].mask = 0;  // zeros where the chunk is padded, even if the mask is NaN
    put(first_pixel + n * kStep, channel, blend<Math>(tap[n], v[n]));
  }
}

// The same, into shared memory.
template <typename Math, int kPixels, int kWidth, int kVector, typename Element>
VSR_DEVICE void sample(unsigned thread, const Inputs& in, const Tile& tile, const Chunk& chunk, const Taps& taps,
                       Element* columns) {
  const auto put = [&](int pixel, int channel, const Vector<Element, kVector>& values) {
    store(columns + pixel * row_length<sizeof(Element)>(kWidth) + channel, values);
  };
  each_sample<Math, kPixels, kWidth, kVector>(thread, in, tile, chunk, taps, put);
}

// Copy a matrix (rows, columns) of whole 16 bytes from global to shared memory, behind the scenes: `finish_copies`
// waits for it.
template <int kColumns, typename Element>
VSR_DEVICE void copy_matrix(unsigned thread, const Element* from, int32_t from_row, int rows, Element* to) {
  constexpr int kVector = 16 / sizeof(Element), kVectors = kColumns / kVector;
  constexpr int kStep = kThreads / kVectors, kRow = row_length<sizeof(Element)>(kColumns);
  from += thread % kVectors * kVector;
  to += thread % kVectors * kVector;
  VSR_UNROLL_BY(1)
  for (int row = thread / kVectors; row < rows; row += 2 * kStep) {
    const Element* first = from + int64_t(row) * from_row;
    if (row + kStep < rows) {
      copy_twice_16_bytes(to + row * kRow, first, to + (row + kStep) * kRow, first + int64_t(kStep) * from_row);
    } else {
      copy_16_bytes(to + row * kRow, first);
    }
  }
}

// The gradient of the output (kGradientPixels, outputs), from channel `first` of a group on; zeros beyond the group's
// last channel and beyond the edges. `grad` is channels last, and `outputs` a multiple of 16.
template <typename Math, int kVector = 16 / sizeof(typename Math::Element)>
VSR_DEVICE void read_gradient(unsigned thread, const Problem& p, const void* grad, const Tile& tile, int group,
                              int first, int outputs, typename Math::Element* to) {
  using Element = typename Math::Element;
  if constexpr (kVector > 1) {
    if (p.group_out % kVector != 0) return read_gradient<Math, 1>(thread, p, grad, tile, group, first, outputs, to);
  }
  constexpr int kShare = kThreads / kGradientPixels;  // threads of a pixel
  constexpr int kAtOnce = kVector == 8 ? 2 : 4;       // reads under way
  const Pixel pixel = pixel_of(p.g, tile, thread / kShare);
  const int there = pixel.inside ? p.group_out - first : 0;
  const Element* from = static_cast<const Element*>(grad) + group * p.group_out + first +
                        output_pixel(p.g, pixel.batch, pixel.row, pixel.column) * p.g.out_channels;
  to += thread / kShare * row_length<sizeof(Element)>(outputs);
  VSR_UNROLL_BY(1)
  for (int start = thread % kShare * kVector; start < outputs; start += kAtOnce * kShare * kVector) {
    Vector<Element, kVector> v[kAtOnce];
    VSR_UNROLL
    for (int n = 0; n < kAtOnce; ++n) {
      const int out = start + n * kShare * kVector;
      v[n] = load_if<kVector>(out < there, from + out);
    }
    VSR_UNROLL
    for (int n = 0; n < kAtOnce; ++n) {
      const int out = start + n * kShare * kVector;
      if constexpr (sizeof(Element) == 4)  // tf32 rounds
        for (float& number : v[n].at) number = Math::make(number);
      if (out < outputs) store(to + out, v[n]);
    }
  }
}

}  // namespace vsr::cuda
