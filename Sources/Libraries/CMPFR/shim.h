#ifndef NOMADD_CMPFR_SHIM_H
#define NOMADD_CMPFR_SHIM_H
#include <mpfr.h>
#endif
