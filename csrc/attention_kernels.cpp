// Window attention that reads and writes pixels where they are in the image. Compiled once for each instruction set.
//
// The lanes of a vector are queries, so the softmax needs no sums across lanes. Attention weights exist for one strip of
// queries at a time, and the backward pass computes them again.

#pragma GCC diagnostic ignored "-Wunused-function"  // what only NAFNet's block needs
#include "attention.h"
#include "nafnet_block.h"

namespace vsr {
namespace attention {
namespace {

using namespace naf;  // vectors

constexpr float kMasked = -100.0f;  // added for pixels from opposite sides of the image, as in Swin

struct Token {
  int64_t index;  // in the batch; -1: outside of the image, where features are zeros
  float region;   // tokens of different regions are masked
};

// The scratch memory of a thread. Rows of channels are `row` floats long.
struct Work {
  int64_t row, floats = 0;
  Token *queries, *keys;
  float *k, *v, *grad_k, *grad_v;  // (keys, row)
  float *q, *grad_out;             // (kStrip, row)
  float* transposed;               // (row, kStrip)
  float *weights, *grad_logits;    // (keys, kStrip)

  Work(const Attention& a, float* memory) : row(rounded(a.depth, kStrip)) {
    const auto take = [&](int64_t number) {
      float* part = memory ? memory + floats : nullptr;
      floats += rounded(number, kStrip);
      return part;
    };
    queries = reinterpret_cast<Token*>(take(a.queries * sizeof(Token) / sizeof(float)));
    keys = reinterpret_cast<Token*>(take(a.keys * sizeof(Token) / sizeof(float)));
    k = take(a.keys * row), v = take(a.keys * row), grad_k = take(a.keys * row), grad_v = take(a.keys * row);
    q = take(kStrip * row), grad_out = take(kStrip * row), transposed = take(row * kStrip);
    weights = take(a.keys * kStrip), grad_logits = take(a.keys * kStrip);
    if (memory) std::memset(memory, 0, floats * sizeof(float));  // products also read the ends of rows
  }
};

int64_t scratch(const Attention& a) { return Work(a, nullptr).floats; }

struct Factor {  // a matrix, and the floats between its rows and between its columns
  const float* data;
  int64_t down, across;
};

// to (rows, kStrip) = start + left (rows, inner) * right (inner, kStrip). `step`: floats between the rows of `right`,
// `start` and `to`. `start` may be null. kHalves = 1: only the first kLanes columns.
template <int kHalves = 2>
VSR_STAGE void multiply_strip(int64_t rows, int64_t inner, Factor left, const float* right, int64_t step,
                              const float* start, float* to) {
  in_blocks<kRows>(0, rows, [&](int64_t first, int64_t number) VSR_LAMBDA {
    with_constant<kRows>(number, [&]<int M>() VSR_LAMBDA {
      Vector sum[M][kHalves];
#pragma GCC unroll 16
      for (int i = 0; i < M; ++i)
        for (int h = 0; h < kHalves; ++h) sum[i][h] = start ? load(start + (first + i) * step + h * kLanes) : Vector{};
      const float* column = left.data + first * left.down;
      for (int64_t l = 0; l < inner; ++l, column += left.across) {
        Vector values[kHalves];
        for (int h = 0; h < kHalves; ++h) values[h] = load(right + l * step + h * kLanes);
#pragma GCC unroll 16
        for (int i = 0; i < M; ++i)
          for (int h = 0; h < kHalves; ++h) sum[i][h] += column[i * left.down] * values[h];
      }
#pragma GCC unroll 16
      for (int i = 0; i < M; ++i)
        for (int h = 0; h < kHalves; ++h) store(to + (first + i) * step + h * kLanes, sum[i][h]);
    });
  });
}

// ---- between the image and a window ----

// Lists the tokens of a window and of `margin` pixels around it, in the order (y, x, frame).
void list_tokens(const Attention& a, int64_t window, int64_t margin, int64_t frames, Token* to) {
  const int64_t across = a.width / a.size, down = a.height / a.size, sample = window / (across * down);
  const int64_t top = window / across % down * a.size + a.shift, left = window % across * a.size + a.shift;
  for (int64_t y = top - margin; y < top + a.size + margin; ++y) {
    for (int64_t x = left - margin; x < left + a.size + margin; ++x) {
      const bool below = y >= a.height, beyond = x >= a.width;  // shifted windows wrap around
      const bool outside = margin > 0 && (y < 0 || x < 0 || below || beyond);
      const int64_t pixel = (sample * a.height + y - below * a.height) * a.width + x - beyond * a.width;
      for (int64_t frame = 0; frame < frames; ++frame)
        *to++ = outside ? Token{-1, 0.0f} : Token{pixel * frames + frame, float(below + 2 * beyond)};
    }
  }
}

// Prefetches a head's channels of the token one window further right, which the next task uses. The CPU does not
// predict them: they are a small part of each pixel. `step`: floats between the tokens of neighbouring pixels.
VSR_INLINE void prefetch_next(const Attention& a, const float* channels, int64_t step) {
  const float* next = channels + a.size * step;
  for (int64_t c = 0; c < a.depth; c += kLine) __builtin_prefetch(next + c, 0, 2);
  __builtin_prefetch(next + a.depth - 1, 0, 2);
}

// Copies a head's channels of `n` tokens to rows.
void read_rows(const Attention& a, Tokens from, int64_t frames, int64_t head, const Token* tokens, int64_t n,
               int64_t row, float* to) {
  for (int64_t i = 0; i < n; ++i, to += row) {
    if (tokens[i].index < 0) {
      std::memset(to, 0, a.depth * sizeof(float));
    } else {
      const float* channels = from.data + tokens[i].index * from.step + head * a.depth;
      std::memcpy(to, channels, a.depth * sizeof(float));
      prefetch_next(a, channels, frames * from.step);
    }
  }
}

// Adds the rows of all keys, times a factor, to a head's channels in the image, and clears them.
void add_rows(const Attention& a, const Work& w, int64_t head, float* rows, float factor, float* image) {
  for (int64_t i = 0; i < a.keys; ++i) {
    if (w.keys[i].index < 0) continue;
    float* to = image + (w.keys[i].index * a.heads + head) * a.depth;
    for (int64_t c = 0; c < a.depth; ++c) to[c] += factor * rows[i * w.row + c];
    prefetch_next(a, to, a.key_frames * a.heads * a.depth);
  }
  std::memset(rows, 0, a.keys * w.row * sizeof(float));
}

// Lists the tokens of a task and reads its keys and values. Returns its head.
int64_t start_task(const Attention& a, const Work& w, int64_t task) {
  const int64_t windows = a.batch * (a.height / a.size) * (a.width / a.size), head = task / windows;
  list_tokens(a, task % windows, 0, a.query_frames, w.queries);
  list_tokens(a, task % windows, a.margin, a.key_frames, w.keys);
  read_rows(a, a.k, a.key_frames, head, w.keys, a.keys, w.row, w.k);
  read_rows(a, a.v, a.key_frames, head, w.keys, a.keys, w.row, w.v);
  return head;
}

// ---- a strip of queries ----

struct Strip {
  int64_t head, n, bias;  // n: lanes in use; bias: where its part of the packed bias begins
  const Token* tokens;

  Strip(const Attention& a, const Work& w, int64_t head, int64_t first)
      : head(head), n(a.queries - first < kStrip ? a.queries - first : kStrip),
        bias((head * rounded(a.queries, kStrip) + first) * a.keys), tokens(w.queries + first) {}
};

// Copies the strip's tokens to `rows` and, times a factor, to w.transposed.
void read_strip(const Attention& a, const Work& w, const Strip& s, Tokens from, float factor, float* rows) {
  read_rows(a, from, a.query_frames, s.head, s.tokens, s.n, w.row, rows);
  for (int64_t c = 0; c < a.depth; ++c)
    for (int64_t i = 0; i < kStrip; ++i) w.transposed[c * kStrip + i] = factor * rows[i * w.row + c];
}

// Writes the sums of `rows` (keys, row) with `weights` (keys, kStrip), times a factor, to the strip's tokens.
void write_sums(const Attention& a, const Work& w, const Strip& s, const float* rows, const float* weights,
                float factor, float* image) {
  multiply_strip(a.depth, a.keys, {rows, 1, w.row}, weights, kStrip, nullptr, w.transposed);
  for (int64_t i = 0; i < s.n; ++i) {
    float* to = image + (s.tokens[i].index * a.heads + s.head) * a.depth;
    for (int64_t c = 0; c < a.depth; ++c) to[c] = factor * w.transposed[c * kStrip + i];
    prefetch_next(a, to, a.query_frames * a.heads * a.depth);
  }
}

// Reads the strip's queries and computes their attention weights.
void compute_weights(const Attention& a, const Work& w, const Strip& s, const float* bias) {
  read_strip(a, w, s, a.q, a.scale, w.q);
  multiply_strip(a.keys, a.depth, {w.k, w.row, 1}, w.transposed, kStrip, bias + s.bias, w.weights);
  float regions[kStrip] = {};
  for (int64_t i = 0; i < s.n; ++i) regions[i] = s.tokens[i].region;
  const bool wraps = w.queries[a.queries - 1].region != 0;
  for (int half = 0; half < kStrip; half += kLanes) {
    float *const begin = w.weights + half, *const end = begin + a.keys * kStrip;
    for (int64_t key = 0; wraps && key < a.keys; ++key) {
      const Vector logit = load(begin + key * kStrip);
      store(begin + key * kStrip, load(regions + half) == w.keys[key].region ? logit : logit + kMasked);
    }
    Vector most = load(begin), sum = {};
    for (float* at = begin; at < end; at += kStrip) most = load(at) > most ? load(at) : most;
    for (float* at = begin; at < end; at += kStrip) {
      const Vector weight = exponential(load(at) - most);
      store(at, weight);
      sum += weight;
    }
    const Vector inverse = 1.0f / sum;
    for (float* at = begin; at < end; at += kStrip) store(at, load(at) * inverse);
  }
}

// Turns the gradient of the weights in w.grad_logits into that of the logits, and adds it to that of the bias.
void softmax_backward(const Attention& a, const Work& w, float* grad_bias) {
  const int64_t end = a.keys * kStrip;
  float *const weights = w.weights, *const grad = w.grad_logits;
  for (int half = 0; half < kStrip; half += kLanes) {
    Vector mean = {};
    for (int64_t at = half; at < end; at += kStrip) mean += load(weights + at) * load(grad + at);
    for (int64_t at = half; at < end; at += kStrip) {
      const Vector value = load(weights + at) * (load(grad + at) - mean);
      store(grad + at, value);
      store(grad_bias + at, load(grad_bias + at) + value);
    }
  }
}

void forward(const Attention& a, const float* bias, float* out, int64_t first, int64_t last, float* scratch) {
  const Work w(a, scratch);
  for (int64_t task = first; task < last; ++task) {
    const int64_t head = start_task(a, w, task);
    for (int64_t query = 0; query < a.queries; query += kStrip) {
      const Strip s(a, w, head, query);
      compute_weights(a, w, s, bias);
      write_sums(a, w, s, w.v, w.weights, 1.0f, out);
    }
  }
}

void backward(const Attention& a, const float* bias, const Gradients& grad, int64_t first, int64_t last,
              float* scratch) {
  const Work w(a, scratch);
  for (int64_t task = first; task < last; ++task) {
    const int64_t head = start_task(a, w, task);
    for (int64_t query = 0; query < a.queries; query += kStrip) {
      const Strip s(a, w, head, query);
      compute_weights(a, w, s, bias);
      read_strip(a, w, s, {grad.out, a.heads * a.depth}, 1.0f, w.grad_out);
      multiply_strip(a.keys, a.depth, {w.v, w.row, 1}, w.transposed, kStrip, nullptr, w.grad_logits);
      softmax_backward(a, w, grad.bias + s.bias);
      write_sums(a, w, s, w.k, w.grad_logits, a.scale, grad.q);
      for (int64_t c = 0; c < a.depth; c += kStrip) {  // here the lanes are channels
        const auto add_product = a.depth - c > kLanes ? multiply_strip<2> : multiply_strip<1>;
        add_product(a.keys, s.n, {w.grad_logits, kStrip, 1}, w.q + c, w.row, w.grad_k + c, w.grad_k + c);
        add_product(a.keys, s.n, {w.weights, kStrip, 1}, w.grad_out + c, w.row, w.grad_v + c, w.grad_v + c);
      }
    }
    add_rows(a, w, head, w.grad_k, a.scale, grad.k);
    add_rows(a, w, head, w.grad_v, 1.0f, grad.v);
  }
}

}  // namespace

const Kernels& VSR_NAME(kernels_, VSR_ISA)() {
  static constexpr Kernels kernels = {kStrip, &scratch, &forward, &backward};
  return kernels;
}

}  // namespace attention
}  // namespace vsr
