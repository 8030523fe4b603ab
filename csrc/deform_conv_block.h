// A block of threads as the CUDA kernels of the deformable convolution see it: phases between barriers, number types,
// copies, sums in memory.
//
// Under nvcc these are the GPU's own. Any other compiler gets a stand-in that runs the same phases thread by thread,
// with shared memory as a plain array: so the kernels' indices, layouts and barriers are tested without a GPU. On
// request the threads run in another order (`thread_order`): a missing barrier then changes the result. What the
// stand-in cannot show is the tensor cores' own arithmetic, and anything about time.
#pragma once

#include <cmath>
#include <cstring>

#include "deform_conv_launch.h"

#if defined(__CUDACC__)
#include <cuda_bf16.h>
#include <cuda_fp16.h>
#include <cuda_pipeline_primitives.h>
#include <mma.h>
#define VSR_DEVICE __device__ __forceinline__
#define VSR_PRAGMA(words) _Pragma(#words)
#define VSR_UNROLL VSR_PRAGMA(unroll)
#define VSR_UNROLL_BY(n) VSR_PRAGMA(unroll n)
#else
#include <torch/headeronly/util/BFloat16.h>
#include <torch/headeronly/util/Half.h>

#include <vector>
#define VSR_DEVICE inline
#define VSR_UNROLL
#define VSR_UNROLL_BY(n)
#endif

// The tensor cores of capability 7.5 multiply only float16: there the other types take the ordinary cores.
#if (defined(__CUDA_ARCH__) && __CUDA_ARCH__ < 800) || defined(VSR_EMULATED_TURING)
#define VSR_AMPERE 0
#else
#define VSR_AMPERE 1
#endif

namespace vsr::cuda {

// ---- phases ---------------------------------------------------------------------------------------------------------

struct NoState {};  // of a thread that keeps nothing from phase to phase

#if defined(__CUDACC__)

template <typename State>
class Block {
 public:
  // Run f(thread, state of the thread) in every thread, then wait for all.
  template <typename F>
  VSR_DEVICE void phase(F f) {
    __builtin_assume(threadIdx.x < kThreads);  // so loops over a tile have a known length
    f(threadIdx.x, state_);
    __syncthreads();
  }

 private:
  State state_;
};

VSR_DEVICE void copy_16_bytes(void* to, const void* from) { __pipeline_memcpy_async(to, from, 16); }
VSR_DEVICE void finish_copies() {
  __pipeline_commit();
  __pipeline_wait_prior(0);
}

#else

enum class ThreadOrder { rising, falling, scattered };
inline ThreadOrder thread_order = ThreadOrder::rising;
struct Copy {
  void* to;
  const void* from;
};
inline thread_local std::vector<Copy> copies;  // asked for, not done

inline void copy_16_bytes(void* to, const void* from) { copies.push_back({to, from}); }
inline void finish_copies() {
  for (const Copy& copy : copies) std::memcpy(copy.to, copy.from, 16);
  copies.clear();
}

template <typename State>
class Block {
 public:
  Block() : states_(kThreads) {}
  template <typename F>
  void phase(F f) {
    for (int n = 0; n < kThreads; ++n) {
      const int scattered = n * 37 % kThreads;  // 37 and 256 have no common divisor
      const unsigned thread = thread_order == ThreadOrder::rising    ? n
                              : thread_order == ThreadOrder::falling ? kThreads - 1 - n
                                                                     : scattered;
      f(thread, states_[thread]);
    }
  }

 private:
  std::vector<State> states_;
};

#endif

// Before capability 8.0 a thread waits for each copy. So both reads are under way before the first write.
VSR_DEVICE void copy_twice_16_bytes(void* to, const void* from, void* second_to, const void* second_from) {
#if defined(__CUDACC__) && !VSR_AMPERE
  const uint4 first = __ldg(static_cast<const uint4*>(from)), second = __ldg(static_cast<const uint4*>(second_from));
  *static_cast<uint4*>(to) = first;
  *static_cast<uint4*>(second_to) = second;
#else
  copy_16_bytes(to, from);
  copy_16_bytes(second_to, second_from);
#endif
}

// ---- numbers --------------------------------------------------------------------------------------------------------

#if defined(__CUDACC__)
using BFloat16 = __nv_bfloat16;
using Half = __half;
VSR_DEVICE float to_float(BFloat16 v) { return __bfloat162float(v); }
VSR_DEVICE float to_float(Half v) { return __half2float(v); }
VSR_DEVICE void from_float(float v, BFloat16& to) { to = __float2bfloat16_rn(v); }
VSR_DEVICE void from_float(float v, Half& to) { to = __float2half_rn(v); }
#if VSR_AMPERE
using Tf32Operand = nvcuda::wmma::precision::tf32;
VSR_DEVICE float round_to_tf32(float v) { return nvcuda::wmma::__float_to_tf32(v); }
#else
using Tf32Operand = void;
VSR_DEVICE float round_to_tf32(float v) { return v; }
#endif
#else
using BFloat16 = c10::BFloat16;
using Half = c10::Half;
inline float to_float(BFloat16 v) { return v; }
inline float to_float(Half v) { return v; }
inline void from_float(float v, BFloat16& to) { to = v; }
inline void from_float(float v, Half& to) { to = v; }
inline float round_to_tf32(float v) {  // 10 bits of fraction, ties away from zero
  uint32_t bits;
  std::memcpy(&bits, &v, 4);
  bits = (bits + 0x1000u) & ~0x1fffu;
  std::memcpy(&v, &bits, 4);
  return v;
}
#endif
VSR_DEVICE float to_float(float v) { return v; }
VSR_DEVICE void from_float(float v, float& to) { to = v; }

// Ways to multiply: the type in memory, and the unit. Sums are float32 in all.
struct Fp32 {
  using Element = float;
  static constexpr bool kTensorCores = false;
  static VSR_DEVICE float make(float v) { return v; }
};
struct Tf32 {
  using Element = float;
  static constexpr bool kTensorCores = VSR_AMPERE;
  static VSR_DEVICE float make(float v) { return round_to_tf32(v); }
};
struct Bf16 {
  using Element = BFloat16;
  static constexpr bool kTensorCores = VSR_AMPERE;
  static VSR_DEVICE BFloat16 make(float v) {
    BFloat16 r;
    from_float(v, r);
    return r;
  }
};
struct Fp16 {
  using Element = Half;
  static constexpr bool kTensorCores = true;
  static VSR_DEVICE Half make(float v) {
    Half r;
    from_float(v, r);
    return r;
  }
};

// A number of a tensor whose type is known at run time only: offsets, masks and their gradients.
enum class Scalar : int32_t { float32, bfloat16, float16, float64 };

VSR_DEVICE float read(const void* data, int64_t at, Scalar type) {
  switch (type) {
    case Scalar::bfloat16:
      return to_float(static_cast<const BFloat16*>(data)[at]);
    case Scalar::float16:
      return to_float(static_cast<const Half*>(data)[at]);
    case Scalar::float64:
      return float(static_cast<const double*>(data)[at]);
    default:
      return static_cast<const float*>(data)[at];
  }
}

VSR_DEVICE void write(void* data, int64_t at, Scalar type, float v) {
  switch (type) {
    case Scalar::bfloat16:
      return from_float(v, static_cast<BFloat16*>(data)[at]);
    case Scalar::float16:
      return from_float(v, static_cast<Half*>(data)[at]);
    case Scalar::float64:
      static_cast<double*>(data)[at] = v;
      return;
    default:
      static_cast<float*>(data)[at] = v;
  }
}

// ---- vectors --------------------------------------------------------------------------------------------------------

template <typename T, int N>
struct alignas(sizeof(T) * N < 16 ? sizeof(T) * N : 16) Vector {
  T at[N];
};

// From global memory that no thread writes meanwhile; or zeros.
template <int N, typename T>
VSR_DEVICE Vector<T, N> load_if(bool wanted, const T* from) {
  Vector<T, N> v{};
#if defined(__CUDACC__)
  if constexpr (sizeof(v) == 16) {  // as four words: nvcc would take 16-bit numbers apart, and wait for them to do so
    using Words = std::conditional_t<sizeof(T) == 4, float4, uint4>;
    Words raw{};
    if (wanted) raw = __ldg(reinterpret_cast<const Words*>(from));
    memcpy(&v, &raw, 16);
    return v;
  }
#endif
  if (wanted) v = *reinterpret_cast<const Vector<T, N>*>(from);
  return v;
}

template <int N, typename T>
VSR_DEVICE void store(T* to, const Vector<T, N>& v) {
  *reinterpret_cast<Vector<T, N>*>(to) = v;
}

// To global memory, where nvcc would write number by number.
template <int N, typename T>
VSR_DEVICE void store_at_once(T* to, const Vector<T, N>& v) {
#if defined(__CUDACC__)
  if constexpr (sizeof(v) == 16) {
    uint4 raw;
    memcpy(&raw, &v, 16);
    return __stwb(reinterpret_cast<uint4*>(to), raw);
  }
#endif
  store(to, v);
}

template <int N, typename T>
VSR_DEVICE const Vector<T, N>& vector_at(const T* from) {
  return *reinterpret_cast<const Vector<T, N>*>(from);
}

// From capability 9.0 on, a thread can add four neighbouring numbers at once.
#if defined(__CUDA_ARCH__) && __CUDA_ARCH__ >= 900
constexpr int kAddedAtOnce = 4;
#else
constexpr int kAddedAtOnce = 1;
#endif

// Add to global memory that other blocks add to as well: the order, so the last bit, changes from run to run.
template <int N>
VSR_DEVICE void add(float* to, const float (&v)[N]) {
#if defined(__CUDACC__)
  if constexpr (N == 4) {
    atomicAdd(reinterpret_cast<float4*>(to), make_float4(v[0], v[1], v[2], v[3]));
  } else {
    static_assert(N == 1);
    atomicAdd(to, v[0]);
  }
#else
  for (int i = 0; i < N; ++i) to[i] += v[i];
#endif
}

}  // namespace vsr::cuda
