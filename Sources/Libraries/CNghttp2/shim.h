#ifndef NOMADD_CNGHTTP2_SHIM_H
#define NOMADD_CNGHTTP2_SHIM_H
#include <nghttp2/nghttp2.h>
#endif
