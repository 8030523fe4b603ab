// Products of small matrices in shared memory for the CUDA kernels of the deformable convolution: on the ordinary
// cores, and on the tensor cores.
#pragma once

#include "deform_conv_block.h"

namespace vsr::cuda {

// C (M, N) += A (M, K) B (K, N) by all threads of a block; A and B in shared memory, C in the threads' State. A lies
// row by row, or (kColumnsOfA) column by column; B row by row; K is a multiple of 16. `store` writes C row by row, or
// (kByColumns) column by column.
template <typename Math, int M, int N, bool kColumnsOfA, bool = Math::kTensorCores>
struct Product;

// On the ordinary cores: each thread has kRows rows by four neighbouring columns.
template <typename Math, int M, int N, bool kColumnsOfA>
struct Product<Math, M, N, kColumnsOfA, false> {
  using Element = typename Math::Element;
  static constexpr int kAcross = N / 4, kDown = kThreads / kAcross, kRows = M / kDown;
  static constexpr int kRun = kColumnsOfA ? (kRows < 4 ? kRows : 4) : 1;  // rows of a thread that are neighbours
  static_assert(kDown * kAcross == kThreads && kRows * kDown == M && kRows % kRun == 0);

  struct State {
    float sum[kRows][4];
  };

  // The threads of a warp cover 4 by 8 of the grid (8 by 4 of a narrow one): so they share most of what they read.
  static constexpr int kLane = kAcross < 8 ? kAcross : 8, kWarps = kAcross / kLane;
  static VSR_DEVICE int across(unsigned thread) { return thread % kLane + thread / 32 % kWarps * kLane; }
  static VSR_DEVICE int down(unsigned thread) { return thread % 32 / kLane + thread / 32 / kWarps * (32 / kLane); }
  static VSR_DEVICE int row(unsigned thread, int r) { return r / kRun * kRun * kDown + down(thread) * kRun + r % kRun; }

  static VSR_DEVICE void clear(State& s) {
    VSR_UNROLL
    for (int r = 0; r < kRows; ++r)
      for (int c = 0; c < 4; ++c) s.sum[r][c] = 0;
  }

  static VSR_DEVICE void multiply(unsigned thread, State& s, const Element* a, int lda, const Element* b, int ldb,
                                  int k) {
    b += across(thread) * 4;
    VSR_UNROLL_BY(1)
    for (int first = 0; first < k; first += 16) {
      VSR_UNROLL
      for (int n = 0; n < 16; n += 4)
        add_four(thread, s, a + (first + n) * (kColumnsOfA ? lda : 1), lda, b + (first + n) * ldb, ldb);
    }
  }

  template <bool kByColumns>
  static VSR_DEVICE void store(unsigned thread, const State& s, float* c, int ldc) {
    const int column = across(thread) * 4;
    VSR_UNROLL
    for (int r = 0; r < kRows; ++r) {
      const int i = row(thread, r);
      VSR_UNROLL
      for (int n = 0; n < 4; ++n)
        c[kByColumns ? int64_t(column + n) * ldc + i : int64_t(i) * ldc + column + n] = s.sum[r][n];
    }
  }

 private:
  // Four columns of A times four rows of B. All numbers are asked for before the first is needed.
  static VSR_DEVICE void add_four(unsigned thread, State& s, const Element* a, int lda, const Element* b, int ldb) {
    float from_a[4][kRows], from_b[4][4];
    VSR_UNROLL
    for (int i = 0; i < 4; ++i) {
      const Vector<Element, 4> v = vector_at<4>(b + i * ldb);
      for (int c = 0; c < 4; ++c) from_b[i][c] = to_float(v.at[c]);
    }
    VSR_UNROLL
    for (int r = 0; r < kRows; r += kRun) {
      if constexpr (kColumnsOfA) {
        VSR_UNROLL
        for (int i = 0; i < 4; ++i) {
          const Vector<Element, kRun> v = vector_at<kRun>(a + i * lda + row(thread, r));
          for (int n = 0; n < kRun; ++n) from_a[i][r + n] = to_float(v.at[n]);
        }
      } else {
        const Vector<Element, 4> v = vector_at<4>(a + row(thread, r) * lda);
        for (int i = 0; i < 4; ++i) from_a[i][r] = to_float(v.at[i]);
      }
    }
    VSR_UNROLL
    for (int i = 0; i < 4; ++i)
      for (int r = 0; r < kRows; ++r)
        for (int c = 0; c < 4; ++c) s.sum[r][c] += from_a[i][r] * from_b[i][c];
  }
};

// Tensor cores: each warp has a rectangle of 16 x 16 tiles. If there are fewer tiles than warps, the last warps rest.
template <typename Math, int M, int N, bool kColumnsOfA>
struct Product<Math, M, N, kColumnsOfA, true> {
  using Element = typename Math::Element;
  static constexpr int kWarpsAcross = std::min(N / 16, M < 64 || N > 64 ? 4 : 2);
  static constexpr int kWarpsDown = std::min(M / 16, kThreads / 32 / kWarpsAcross);
  static constexpr int kDown = M / 16 / kWarpsDown, kAcross = N / 16 / kWarpsAcross;  // tiles of a warp
  static constexpr int kDepth = sizeof(Element) == 4 ? 8 : 16;
  static constexpr int kWorking = 32 * kWarpsDown * kWarpsAcross;  // threads
  static_assert(kDown * kWarpsDown * 16 == M && kAcross * kWarpsAcross * 16 == N);

  static VSR_DEVICE bool rests(unsigned thread) { return kWorking < kThreads && thread >= kWorking; }
  static VSR_DEVICE int first_row(unsigned thread) { return thread / 32 / kWarpsAcross * kDown * 16; }
  static VSR_DEVICE int first_column(unsigned thread) { return thread / 32 % kWarpsAcross * kAcross * 16; }

#if defined(__CUDACC__)
  using Operand = std::conditional_t<sizeof(Element) == 4, Tf32Operand, Element>;
  using OrderOfA = std::conditional_t<kColumnsOfA, nvcuda::wmma::col_major, nvcuda::wmma::row_major>;
  using A = nvcuda::wmma::fragment<nvcuda::wmma::matrix_a, 16, 16, kDepth, Operand, OrderOfA>;
  using B = nvcuda::wmma::fragment<nvcuda::wmma::matrix_b, 16, 16, kDepth, Operand, nvcuda::wmma::row_major>;
  using C = nvcuda::wmma::fragment<nvcuda::wmma::accumulator, 16, 16, kDepth, float>;

  struct State {
    C sum[kDown][kAcross];
  };

  static VSR_DEVICE void clear(State& s) {
    VSR_UNROLL
    for (int y = 0; y < kDown; ++y)
      for (int x = 0; x < kAcross; ++x) nvcuda::wmma::fill_fragment(s.sum[y][x], 0.f);
  }

  static VSR_DEVICE void multiply(unsigned thread, State& s, const Element* a, int lda, const Element* b, int ldb,
                                  int k) {
    if (rests(thread)) return;
    __syncwarp();  // the threads come here from loops of different lengths
    a += first_row(thread) * (kColumnsOfA ? 1 : lda);
    b += first_column(thread);
    VSR_UNROLL_BY(2)
    for (int i = 0; i < k; i += kDepth) {
      A from_a[kDown];
      VSR_UNROLL
      for (int y = 0; y < kDown; ++y)
        nvcuda::wmma::load_matrix_sync(from_a[y], a + (kColumnsOfA ? i * lda + y * 16 : y * 16 * lda + i), lda);
      VSR_UNROLL
      for (int x = 0; x < kAcross; ++x) {
        B from_b;
        nvcuda::wmma::load_matrix_sync(from_b, b + i * ldb + x * 16, ldb);
        VSR_UNROLL
        for (int y = 0; y < kDown; ++y) nvcuda::wmma::mma_sync(s.sum[y][x], from_a[y], from_b, s.sum[y][x]);
      }
    }
  }

  template <bool kByColumns>
  static VSR_DEVICE void store(unsigned thread, const State& s, float* c, int ldc) {
    if (rests(thread)) return;
    __syncwarp();
    constexpr auto order = kByColumns ? nvcuda::wmma::mem_col_major : nvcuda::wmma::mem_row_major;
    VSR_UNROLL
    for (int y = 0; y < kDown; ++y) {
      VSR_UNROLL
      for (int x = 0; x < kAcross; ++x) {
        const int64_t row = first_row(thread) + y * 16, column = first_column(thread) + x * 16;
        float* to = c + (kByColumns ? column * ldc + row : row * ldc + column);
        nvcuda::wmma::store_matrix_sync(to, s.sum[y][x], ldc, order);
      }
    }
  }
#else
  // Each of a warp's threads has 8 elements of a tile (which ones on a GPU, is the GPU's business).
  struct State {
    float sum[kDown][kAcross][8];
  };

  static void clear(State& s) { std::memset(&s, 0, sizeof(s)); }

  static void multiply(unsigned thread, State& s, const Element* a, int lda, const Element* b, int ldb, int k) {
    each(thread, [&](int y, int x, int e, int row, int column) {
      for (int i = 0; i < k; ++i)
        s.sum[y][x][e] += to_float(kColumnsOfA ? a[i * lda + row] : a[row * lda + i]) * to_float(b[i * ldb + column]);
    });
  }

  template <bool kByColumns>
  static void store(unsigned thread, const State& s, float* c, int ldc) {
    each(thread, [&](int y, int x, int e, int row, int column) {
      c[kByColumns ? int64_t(column) * ldc + row : int64_t(row) * ldc + column] = s.sum[y][x][e];
    });
  }

 private:
  template <typename F>
  static void each(unsigned thread, F f) {
    if (rests(thread)) return;
    for (int y = 0; y < kDown; ++y)
      for (int x = 0; x < kAcross; ++x)
        for (int e = 0; e < 8; ++e) {
          const int i = thread % 32 * 8 + e;
          f(y, x, e, first_row(thread) + y * 16 + i / 16, first_column(thread) + x * 16 + i % 16);
        }
  }
#endif
};

}  // namespace vsr::cuda
