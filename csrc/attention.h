// Interface between attention_cpu.cpp, which handles tensors and threads, and attention_kernels.cpp, which is compiled
// once for each instruction set. Features are float32, (batch, height, width, frames, heads * depth).
#pragma once

#include <cstdint>

namespace vsr {
namespace attention {

struct Tokens {  // the features of all pixels and frames; they may be some channels of a wider tensor
  const float* data;
  int64_t step;  // floats from one token to the next
};

struct Attention {
  int64_t batch, height, width, heads, depth;
  int64_t size, shift, margin;  // of the windows, see vsr/ops/window_attention.py
  int64_t query_frames, key_frames;
  int64_t queries, keys;  // tokens of a window
  float scale;
  Tokens q, k, v;
};

struct Gradients {
  const float* out;
  float *q, *k, *v;  // contiguous; the kernel adds to k and v
  float* bias;       // packed; the kernel adds to it
};

// A task is one head in one window. Tasks are numbered by (head, sample, row, column), so that a head's bias stays in
// the cache. The packed bias is (heads, strips of queries, keys, strip).
struct Kernels {
  int64_t strip;                         // queries that are computed together
  int64_t (*scratch)(const Attention&);  // floats of scratch memory for each thread
  void (*forward)(const Attention&, const float* bias, float* out, int64_t first, int64_t last, float* scratch);
  void (*backward)(const Attention&, const float* bias, const Gradients&, int64_t first, int64_t last, float* scratch);
};

// Defined once for each instruction set.
const Kernels& kernels_portable();
const Kernels& kernels_avx2();
const Kernels& kernels_avx512();

}  // namespace attention
}  // namespace vsr
