// Hides from nvcc the functions of C23 that both glibc and CUDA declare. Only nvcc has this folder on its include path.
//
// glibc declares sinpi and cospi from 2.41 on, and rsqrt from 2.42 on, as noexcept. CUDA declares them without that
// (12.6 all three, 13.0 rsqrt), so no file compiles. Each name becomes that of an old function with the same signature,
// which may be declared twice. A new name would need one of glibc's __DECL_SIMD_ macros for each floating-point type.
//
// No include guard: <math.h> includes this file once for each floating-point type.
#define cospi cos
#define sinpi sin
#define rsqrt exp
#include_next <bits/mathcalls.h>
#undef cospi
#undef sinpi
#undef rsqrt
