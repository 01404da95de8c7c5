#define _GNU_SOURCE
#include "CSystem.h"

#include <endian.h>
#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>

int csystem_owner_socket(void) {
  int descriptor = socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
  return descriptor < 0 ? -errno : descriptor;
}

static void write_address(const csystem_address *address, uint32_t words[4]) {
  if (address->family == 4) {
    words[0] = htobe32((uint32_t)address->low);
    return;
  }
  words[0] = htobe32((uint32_t)(address->high >> 32));
  words[1] = htobe32((uint32_t)address->high);
  words[2] = htobe32((uint32_t)(address->low >> 32));
  words[3] = htobe32((uint32_t)address->low);
}

int csystem_tcp_owner(int netlink, const csystem_address *local, const csystem_address *remote, uint32_t *user) {
  struct {
    struct nlmsghdr header;
    struct inet_diag_req_v2 body;
  } request = {
      .header = {.nlmsg_len = sizeof request, .nlmsg_type = SOCK_DIAG_BY_FAMILY, .nlmsg_flags = NLM_F_REQUEST},
      .body = {.sdiag_family = local->family == 4 ? AF_INET : AF_INET6,
               .sdiag_protocol = IPPROTO_TCP,
               .idiag_states = ~0u,
               .id = {.idiag_sport = htobe16(local->port),
                      .idiag_dport = htobe16(remote->port),
                      .idiag_if = local->zone,
                      .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}},
  };
  write_address(local, request.body.id.idiag_src);
  write_address(remote, request.body.id.idiag_dst);
  if (send(netlink, &request, sizeof request, 0) < 0) return -errno;

  // The kernel has answered by the time that `send` returns. The attributes after the message are not needed.
  struct {
    struct nlmsghdr header;
    struct inet_diag_msg body;
  } reply;
  ssize_t count = recv(netlink, &reply, sizeof reply, 0);
  if (count < 0) return -errno;
  if ((size_t)count < sizeof reply || reply.header.nlmsg_type != SOCK_DIAG_BY_FAMILY) return -ENOENT;
  // A socket that was closed has no inode, and is reported as root's.
  if (reply.body.idiag_inode == 0) return -ENOENT;
  // The kernel falls back on a listener at the same port, which may be another user's.
  if ((reply.body.idiag_state == TCP_LISTEN) != (remote->port == 0)) return -ENOENT;
  *user = reply.body.idiag_uid;
  return 0;
}
