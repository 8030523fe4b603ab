// Shared by the CUDA kernels of the deformable convolution: from the gradient of the columns to those of input, offset
// and mask.
#pragma once

#include "deform_conv_taps.h"

namespace vsr::cuda {

// The gradients that are computed.
struct Targets {
  float* image;         // channels last, zeros at first: a sum over blocks
  void *offset, *mask;  // contiguous; each element is written once
};

// One chunk of a tile.
template <typename Element, int kWidth, int kVector>
struct Spread {
  static constexpr int kPixels = kGradientPixels, kColumnsRow = row_length<4>(kWidth);

  const Inputs& in;
  const Targets& to;
  const Tile& tile;
  const Chunk& chunk;
  const Taps& taps;
  const float* columns;  // their gradient (kPixels, kWidth), in shared memory

  // Add to the gradient of the input. Neighbouring threads take neighbouring channels, since the additions of a warp to
  // one sector of memory travel as one request.
  VSR_DEVICE void to_image(unsigned thread) const {
    constexpr int kOwn = kVector < kAddedAtOnce ? 1 : kAddedAtOnce, kShare = kWidth / kOwn;  // channels, threads
    const int channel = thread % kShare * kOwn;
    if (channel >= chunk.channels) return;
    const int local = local_group(in.problem, chunk, channel);
    const Image image(in.problem, to.image, tile.batch);
    VSR_UNROLL
    for (int first = 0; first < kPixels; first += kThreads / kShare) {
      const int pixel = first + thread / kShare;
      const Tap tap = taps.places[taps.index(pixel, local)];
      const int corners = taps.corners[taps.index(pixel, local)];
      const auto grad = vector_at<kOwn>(columns + pixel * kColumnsRow + channel);
      const Vector<float, 4> weights = weights_of(tap);
      VSR_UNROLL
      for (int n = 0; n < 4; ++n) {
        float given[kOwn];
        VSR_UNROLL
        for (int k = 0; k < kOwn; ++k) given[k] = grad.at[k] * weights.at[n];
        if (corners >> n & 1) add(image.at(tap, n, chunk.first + channel), given);
      }
    }
  }

  // Write the gradients of offset and mask. One thread has all channels of a deformable group that are in the chunk; if
  // more follow in the next chunk it carries the sums over. seen(pixel, channel, tap, v) gets all that is read of x.
  template <typename Seen>
  VSR_DEVICE void to_shifts(unsigned thread, const Shift* carried, Shift* carry, Seen seen) const {
    const Problem& p = in.problem;
    const Image image(p, static_cast<const Element*>(in.image), tile.batch);
    VSR_UNROLL_BY(1)
    for (unsigned n = thread; n < kPixels * unsigned(chunk.offset_groups); n += kThreads) {
      const int i = n / chunk.offset_groups, local = n % chunk.offset_groups;
      const Pixel pixel = pixel_of(p.g, tile, i);
      if (!pixel.inside) continue;
      const int group = chunk.first_offset_group + local;
      const int group_first = group * p.offset_in.value, group_last = group_first + p.offset_in.value;
      const int first = std::max(group_first, chunk.first), last = std::min(group_last, chunk.first + chunk.channels);
      const Tap tap = taps.places[taps.index(i, local)];
      const int corners = taps.corners[taps.index(i, local)];
      // Sums over the channels of the columns' gradient times each of the four pixels: all else is linear in them.
      Corners<float> sums{};
      VSR_UNROLL_BY(1)
      for (int channel = first; channel < last; channel += kVector) {
        Vector<Element, kVector> v[4];
        read_corners(image, tap, corners, channel, v);
        seen(pixel, channel - chunk.first, tap, v);
        const auto grad = vector_at<kVector>(columns + i * kColumnsRow + channel - chunk.first);
        add_dot(grad, v[0], sums.v00);
        add_dot(grad, v[1], sums.v01);
        add_dot(grad, v[2], sums.v10);
        add_dot(grad, v[3], sums.v11);
      }
      const Corners<float> w = bilinear(tap.down, tap.right);
      Shift found = first > group_first ? carried[i] : Shift{};
      found.dy += tap.mask * along_y(sums, tap.right);
      found.dx += tap.mask * along_x(sums, tap.down);
      found.mask += w.v00 * sums.v00 + w.v01 * sums.v01 + w.v10 * sums.v10 + w.v11 * sums.v11;
      if (last < group_last) {
        carry[i] = found;
      } else {
        write_shift(pixel, group * p.taps.value + chunk.tap, found);
      }
    }
  }

 private:
  // `channel` is that of the mask.
  VSR_DEVICE void write_shift(const Pixel& pixel, int32_t channel, const Shift& grad) const {
    const ShiftPlaces at = shift_at(in.problem, pixel, channel);
    if (in.is_usual()) {
      static_cast<float*>(to.offset)[at.dy] = grad.dy;
      static_cast<float*>(to.offset)[at.dx] = grad.dx;
      static_cast<float*>(to.mask)[at.mask] = grad.mask;
      return;
    }
    write(to.offset, at.dy, in.offset_type, grad.dy);
    write(to.offset, at.dx, in.offset_type, grad.dx);
    if (in.mask) write(to.mask, at.mask, in.mask_type, grad.mask);
  }

  static VSR_DEVICE void add_dot(const Vector<float, kVector>& grad, const Vector<Element, kVector>& v, float& sum) {
    VSR_UNROLL
    for (int k = 0; k < kVector; ++k) sum += grad.at[k] * to_float(v.at[k]);
  }
};

}  // namespace vsr::cuda
