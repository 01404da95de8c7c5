#ifndef NOMADD_CLMDB_SHIM_H
#define NOMADD_CLMDB_SHIM_H
#include <lmdb.h>
#include <linux/falloc.h>
#include <sys/syscall.h>
#include <unistd.h>

/// Gives a file blocks without changing its size, and returns 0 or -1. Swift does not see `fallocate`.
static inline int clmdb_allocate_ahead(int file, long offset, long bytes) {
  return (int)syscall(SYS_fallocate, file, FALLOC_FL_KEEP_SIZE, offset, bytes);
}
#endif
