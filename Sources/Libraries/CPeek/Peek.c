#define _GNU_SOURCE
#include "CPeek.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

static long peek(int descriptor, void *buffer, long size, int milliseconds) {
  struct pollfd event = {.fd = descriptor, .events = POLLIN};
  int ready = poll(&event, 1, milliseconds);
  if (ready <= 0) return ready;
  off_t offset = lseek(descriptor, 0, SEEK_CUR);
  if (offset >= 0) return pread(descriptor, buffer, size, offset);
  long count = recv(descriptor, buffer, size, MSG_PEEK | MSG_DONTWAIT);
  if (count >= 0 || errno != ENOTSOCK) return count;
  int copy[2];
  if (pipe2(copy, O_CLOEXEC) < 0) return -1;
  count = tee(descriptor, copy[1], size, SPLICE_F_NONBLOCK);
  if (count > 0) count = read(copy[0], buffer, count);
  close(copy[0]);
  close(copy[1]);
  return count;
}

nomadd_peeked nomadd_peek(int descriptor, int milliseconds) {
  nomadd_peeked result = {0};
  result.count = peek(descriptor, &result.bytes, sizeof result.bytes, milliseconds);
  return result;
}
