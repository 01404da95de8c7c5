#pragma once
#include <stdint.h>

/// When the parts of one log file were written. They are kept under the file's name in the folder `.times` beside it,
/// where the patterns of log shippers do not find them. Each entry has two big-endian numbers of 8 bytes: an offset in
/// the log file, and the nanoseconds since 1970 of what begins there, or 0 if that is not known.
struct log_times {
  /// -1 while it is not open.
  int file;
  /// Of that file, in bytes.
  uint64_t size;
  /// Of the last entry.
  uint64_t offset;
  int64_t time;
};

/// Records the time of what is about to be appended to `log`, which is the file `name` of `directory` and is rotated at
/// `bytes_max`. A failure only costs the time: the output is written all the same.
void log_times_record(
    struct log_times *times, int directory, const char *name, int log, uint64_t bytes_max, int64_t time);

/// The next entry may be about another log file.
void log_times_close(struct log_times *times);

void log_times_remove(int directory, const char *name);
