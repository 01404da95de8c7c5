#ifndef NOMADD_CALLOCATIONS_H
#define NOMADD_CALLOCATIONS_H

#include <stdint.h>

/// How often this thread has requested memory from the C library since it started.
///
/// Linking this target replaces malloc, calloc and realloc of the whole program with versions that count calls.
uint64_t callocations_count(void);

#endif
