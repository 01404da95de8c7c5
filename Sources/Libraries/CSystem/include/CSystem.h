#ifndef NOMADD_CSYSTEM_H
#define NOMADD_CSYSTEM_H

#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>

#include "CSystemLookup.h"
#include "CSystemNetworks.h"
#include "CSystemTasks.h"

/// Shims for functions that Swift cannot call directly. Unless stated otherwise, a negative result is a negative errno,
/// the same numbers as libuv's errors on Linux.

/// An IP address and port in host byte order. IPv4 is stored in `low`.
typedef struct {
  uint64_t high;
  uint64_t low;
  uint32_t zone;
  uint16_t port;
  /// 4 or 6.
  uint8_t family;
} csystem_address;

/// One datagram received by `csystem_receive_batch`; it starts at slab + index * slot_bytes.
typedef struct {
  csystem_address from;
  uint32_t length;
  /// Nonzero if the datagram was longer than its slot.
  uint32_t is_truncated;
} csystem_received;

/// One datagram for `csystem_send_batch`, with its own result.
typedef struct {
  csystem_address to;
  const void *bytes;
  uint32_t length;
  /// 0 if sent, otherwise a negative errno. -EAGAIN if the socket was full, also for all datagrams after that one.
  int32_t error;
} csystem_outgoing;

enum {
  /// Maximum number of datagrams in one system call, in either direction.
  csystem_batch_maximum = 64,
};

/// Fills `storage` and returns the length of the address. `is_mapped` writes IPv4 as ::ffff:a.b.c.d, for dual-stack
/// sockets.
socklen_t csystem_to_sockaddr(const csystem_address *address, int is_mapped, struct sockaddr_storage *storage);

/// Returns 0, or -EAFNOSUPPORT for anything but IPv4 and IPv6. An IPv4-mapped address becomes IPv4.
int csystem_from_sockaddr(const struct sockaddr *from, csystem_address *address);

/// Opens a bound, non-blocking, close-on-exec UDP socket. With `is_dual`, an IPv6 socket carries IPv4 too.
int csystem_udp_bind(const csystem_address *at, int is_dual, int receive_buffer_bytes);

/// Opens a listening, non-blocking, close-on-exec TCP socket.
int csystem_tcp_listen(const csystem_address *at, int is_dual, int may_be_absent, int backlog);

/// Opens an unconnected, non-blocking TCP socket of the same family as `to`. Unless `local` is NULL, it is bound to
/// that address with any port.
int csystem_tcp_dial_socket(const csystem_address *to, const csystem_address *local);

/// Accepts one connection, with the same socket options as a dialed one; -EAGAIN if none is waiting.
int csystem_tcp_accept(int listener, csystem_address *from);

/// Listens on a new Unix socket; returns its descriptor or a negative errno. Accepting on it leaves `from` as it is.
int csystem_unix_listen(const char *path);

/// The local address of a bound socket.
int csystem_local_address(int descriptor, csystem_address *address);

/// The address that the routing table gives to packets for `to`. Nothing is sent.
int csystem_source_address(const csystem_address *to, csystem_address *source);

/// Turns the user timeout off, which also ends the stream to a peer that lives but does not read (tcp(7)). The caller
/// must then look for a dead peer with `csystem_tcp_is_silent`.
void csystem_tcp_allow_pauses(int descriptor);

/// Whether the peer has acknowledged nothing for this long, although data or probes were sent to it repeatedly.
int csystem_tcp_is_silent(int descriptor, uint32_t milliseconds);

/// The bytes that the kernel still holds for the peer; 0 if it does not tell.
int csystem_tcp_unacknowledged_bytes(int descriptor);

/// Opens the netlink socket that `csystem_tcp_owner` asks.
int csystem_owner_socket(void);

/// Finds the user of this host's TCP socket with these two ends; a listener's `remote` is all zeros. Returns 0, or
/// -ENOENT if there is no such socket, or no process has it open any more.
int csystem_tcp_owner(int netlink, const csystem_address *local, const csystem_address *remote, uint32_t *user);

/// Calls recvmmsg with `slots` parts of `slab`. Returns the number of datagrams, or -EAGAIN if there are none.
int csystem_receive_batch(int descriptor, void *slab, size_t slot_bytes, unsigned slots, csystem_received *received);

/// Calls sendmmsg and reports a result for each datagram, so that one that cannot be sent never holds up the others.
/// Returns the number sent. `count` is at most csystem_batch_maximum.
int csystem_send_batch(int descriptor, int is_mapped, csystem_outgoing *outgoing, unsigned count);

/// Allocates anonymous memory that takes only address space until it is used. NULL on failure.
void *csystem_map(size_t bytes);
void csystem_unmap(void *address, size_t bytes);

/// Opens a spare descriptor, which is released when the process runs out of descriptors.
int csystem_open_reserve(void);

/// Makes writes to a closed peer return EPIPE instead of killing the process.
void csystem_ignore_broken_pipes(void);

/// Sends one datagram to a Unix socket without waiting. A name that starts with '@' is abstract. Returns 0 or a
/// negative errno.
int csystem_send_to_unix(const char *name, size_t name_bytes, const void *bytes, size_t count);

/// Makes `free` return every block of 2 MiB or more to the system. By default glibc raises that bound with each
/// larger block that it sees, and then every thread keeps tens of megabytes after one large reply.
void csystem_return_large_blocks(void);

/// Returns the free pages inside the heaps to the system.
void csystem_return_free_pages(void);

/// The kernel's bound on the error of the wall clock in microseconds, or -1 if it does not tell.
long csystem_clock_error_max(void);

#endif
