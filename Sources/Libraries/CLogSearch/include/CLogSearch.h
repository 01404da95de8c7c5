#ifndef NOMADD_CLOGSEARCH_H
#define NOMADD_CLOGSEARCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// Finds the lines of log files that match a pattern, a block at a time, in one buffer. `times` is the descriptor of a
/// file in the format of `LogTimes.h`, or -1. Times are microseconds since 1970, and 0 if unknown.
typedef struct clogsearch clogsearch;

typedef struct {
  /// The offsets of the line and of the next one.
  int64_t start, end;
  int64_t time;
  /// Without the line's end. It is valid until the next call.
  const uint8_t *text;
  size_t count;
} clogsearch_line;

/// NULL if RE2 refuses the pattern. The empty pattern matches every line.
clogsearch *clogsearch_open(const char *pattern, bool ignores_case);
void clogsearch_close(clogsearch *search);

/// Searches the first block of `*low ..< *high`, or the last, and takes what it has searched out of that range. Fills
/// `lines` in the order of the file with the first or last `lines_max` matches, and returns their count, or -1 with
/// `errno`. A line that is longer than a block is searched in parts.
int clogsearch_scan(
  clogsearch *search, int log, int times, int64_t *low, int64_t *high, bool is_backward, clogsearch_line *lines,
  int lines_max);

/// The first offset from `offset` on at which a line begins or the file ends; `offset` if there is none within a block.
int64_t clogsearch_line_start(clogsearch *search, int log, int64_t offset);

/// When the byte at `offset` was written. Where the recording of times has stopped, it is the last known time.
int64_t clogsearch_time_at(int times, int64_t offset);
/// The offset of the first output that was written at `time` or later; `INT64_MAX` if there is none.
int64_t clogsearch_offset_at(int times, int64_t time);
/// Whether the times reach to the end of the log.
bool clogsearch_has_times(int times);

#ifdef __cplusplus
}
#endif

#endif
