#ifndef NOMADD_CPEEK_H
#define NOMADD_CPEEK_H

#include <stdint.h>

typedef struct {
  /// The bytes in the order of memory.
  uint64_t bytes;
  /// Their number; 0 if none came, and -1 after an error.
  long count;
} nomadd_peeked;

/// Copies the next bytes of a file, pipe or socket, and leaves them there for the next reader. Waits at most
/// `milliseconds` for the first one. Swift cannot call `tee`, which is a GNU extension.
nomadd_peeked nomadd_peek(int descriptor, int milliseconds);

#endif
