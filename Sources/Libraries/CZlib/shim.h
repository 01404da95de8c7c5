#ifndef NOMADD_CZLIB_SHIM_H
#define NOMADD_CZLIB_SHIM_H
#include <zlib.h>

// The init functions are macros. 15 is the window size in bits: negative for no wrapper, and plus 16 for gzip's.
static inline int czlib_deflate_raw(z_stream *stream, int level) {
  return deflateInit2(stream, level, Z_DEFLATED, -15, 8, Z_DEFAULT_STRATEGY);
}

static inline int czlib_inflate_gzip(z_stream *stream) { return inflateInit2(stream, 15 + 16); }
#endif
