#ifndef NOMADD_CPEEK_H
#define NOMADD_CPEEK_H

/// Copies up to `size` of the next bytes of a file, pipe or socket, and leaves them there for the next reader. Waits at
/// most `milliseconds` for the first one. Returns their number, which is 0 if none came, or -1 with `errno` set. Swift
/// cannot call `tee`, which is a GNU extension.
long nomadd_peek(int descriptor, void *buffer, long size, int milliseconds);

#endif
