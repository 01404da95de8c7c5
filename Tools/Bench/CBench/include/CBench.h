#ifndef NOMADD_CBENCH_H
#define NOMADD_CBENCH_H

#include <stdint.h>

/// Result of `cbench_ping`.
typedef struct {
  /// Answers received.
  uint64_t answers;
  /// Requests sent again because no answer came in time.
  uint64_t lost;
  /// Duration of the measurement in nanoseconds.
  uint64_t elapsed;
  /// Round-trip times in nanoseconds: median and 99th percentile.
  uint64_t median;
  uint64_t p99;
  /// Size of the last answer in bytes.
  uint32_t answer_bytes;
} cbench_result;

/// The baseline: libuv's own UDP, echoing every datagram. Returns only on failure, with libuv's code.
int cbench_echo(const char *host, uint16_t port);

/// Keeps `outstanding` memberlist pings (at most 256) in flight to `host` for `seconds`, and sleeps for `pause`
/// nanoseconds before it sends more. Returns 0 or a negative errno.
int cbench_ping(const char *host, uint16_t port, unsigned outstanding, double seconds, uint64_t pause,
                cbench_result *result);

#endif
