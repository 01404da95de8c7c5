#ifndef NOMADD_CRE2_SHIM_H
#define NOMADD_CRE2_SHIM_H
#include <re2/re2.h>
#endif
