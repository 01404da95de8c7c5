#define _GNU_SOURCE
#include "CSystem.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <pthread.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/vfs.h>
#include <unistd.h>

/// Runs on its own thread, so that no other work ends up in the new namespace. Returns an errno.
static void *make_namespace(void *path) {
  if (unshare(CLONE_NEWNET) != 0) return (void *)(intptr_t)errno;
  struct ifreq loopback = {.ifr_name = "lo", .ifr_flags = IFF_UP};
  int handle = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  intptr_t error = handle < 0 || ioctl(handle, SIOCSIFFLAGS, &loopback) != 0 ? errno : 0;
  if (handle >= 0) close(handle);
  if (!error && mount("/proc/thread-self/ns/net", path, NULL, MS_BIND, NULL) != 0) error = errno;
  return (void *)error;
}

int csystem_network_keep(const char *source, const char *path) {
  int file = open(path, O_RDONLY | O_CREAT | O_CLOEXEC, 0444);
  if (file < 0) return -errno;
  close(file);
  if (*source) return mount(source, path, NULL, MS_BIND, NULL) == 0 ? 0 : -errno;
  pthread_t thread;
  void *result = NULL;
  int error = pthread_create(&thread, NULL, make_namespace, (void *)path);
  if (!error) error = pthread_join(thread, &result);
  return error ? -error : -(int)(intptr_t)result;
}

void csystem_network_release(const char *path) {
  while (umount2(path, MNT_DETACH) == 0) {}
  unlink(path);
}

int csystem_is_namespace(const char *path) {
  struct statfs system;
  return statfs(path, &system) == 0 && system.f_type == NSFS_MAGIC;
}

int csystem_network_enter(const char *path) {
  int file = open(path, O_RDONLY | O_CLOEXEC);
  if (file < 0) return -errno;
  int result = setns(file, CLONE_NEWNET) == 0 ? 0 : -errno;
  close(file);
  return result;
}

struct reading {
  const char *path, *file;
  char *buffer;
  long size, result;
};

/// Runs on its own thread, which never has to leave the namespace again.
static void *read_in_namespace(void *argument) {
  struct reading *reading = argument;
  reading->result = csystem_network_enter(reading->path);
  if (reading->result < 0) return NULL;
  int file = open(reading->file, O_RDONLY | O_CLOEXEC);
  ssize_t count = file < 0 ? -1 : 1;
  while (count > 0 && reading->result < reading->size) {
    count = read(file, reading->buffer + reading->result, (size_t)(reading->size - reading->result));
    if (count > 0) reading->result += count;
  }
  if (count < 0) reading->result = -errno;
  if (file >= 0) close(file);
  return NULL;
}

long csystem_network_read(const char *path, const char *file, void *buffer, long size) {
  struct reading reading = {.path = path, .file = file, .buffer = buffer, .size = size};
  pthread_t thread;
  int error = pthread_create(&thread, NULL, read_in_namespace, &reading);
  if (!error) error = pthread_join(thread, NULL);
  return error ? -error : reading.result;
}

struct opening {
  const char *path;
  int family, type, protocol, result;
};

static void *open_in_namespace(void *argument) {
  struct opening *opening = argument;
  opening->result = csystem_network_enter(opening->path);
  if (opening->result < 0) return NULL;
  int handle = socket(opening->family, opening->type | SOCK_NONBLOCK | SOCK_CLOEXEC, opening->protocol);
  opening->result = handle < 0 ? -errno : handle;
  return NULL;
}

int csystem_network_socket(const char *path, int family, int type, int protocol) {
  struct opening opening = {.path = path, .family = family, .type = type, .protocol = protocol};
  pthread_t thread;
  int error = pthread_create(&thread, NULL, open_in_namespace, &opening);
  if (!error) error = pthread_join(thread, NULL);
  return error ? -error : opening.result;
}

/// Sends a netlink request that asks for an acknowledgement. Returns 0 or a negative errno.
static int change_network(const void *request, size_t size) {
  int handle = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
  if (handle < 0) return -errno;
  struct {
    struct nlmsghdr head;
    struct nlmsgerr outcome;
  } answer;
  ssize_t count = send(handle, request, size, 0);
  if (count >= 0) count = recv(handle, &answer, sizeof answer, 0);
  int error = errno;
  close(handle);
  if (count < 0) return -error;
  return count == (ssize_t)sizeof answer && answer.head.nlmsg_type == NLMSG_ERROR ? answer.outcome.error : -EPROTO;
}

int csystem_route_add(int device, unsigned address, int prefix_length) {
  if (prefix_length < 1 || prefix_length > 32) return -EINVAL;
  struct {
    struct nlmsghdr head;
    struct rtmsg route;
    struct {
      struct rtattr head;
      uint32_t value;
    } attributes[3];
  } request = {
      .head = {.nlmsg_len = sizeof request,
               .nlmsg_type = RTM_NEWROUTE,
               .nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL},
      .route = {.rtm_family = AF_INET,
                .rtm_dst_len = (unsigned char)prefix_length,
                .rtm_table = RT_TABLE_MAIN,
                .rtm_protocol = RTPROT_KERNEL,
                .rtm_scope = RT_SCOPE_LINK,
                .rtm_type = RTN_UNICAST},
      .attributes = {{{RTA_LENGTH(4), RTA_DST}, htonl(address & (~0u << (32 - prefix_length)))},
                     {{RTA_LENGTH(4), RTA_PREFSRC}, htonl(address)},
                     {{RTA_LENGTH(4), RTA_OIF}, (uint32_t)device}}};
  return change_network(&request, sizeof request);
}

// Uses netlink, because sysfs shows the devices of the namespace in which it was mounted, not those of this thread.
int csystem_link_find(const char *name, struct csystem_link *link) {
  int index = (int)if_nametoindex(name);
  if (index == 0) return -errno;
  int handle = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
  if (handle < 0) return -errno;
  struct {
    struct nlmsghdr head;
    struct ifinfomsg device;
    char attributes[16 << 10];
  } message = {
      .head.nlmsg_len = NLMSG_LENGTH(sizeof message.device),
      .head.nlmsg_type = RTM_GETLINK,
      .head.nlmsg_flags = NLM_F_REQUEST,
      .device.ifi_index = index};
  ssize_t count = send(handle, &message, message.head.nlmsg_len, 0);
  if (count >= 0) count = recv(handle, &message, sizeof message, 0);
  int error = errno;
  close(handle);
  if (count < 0) return -error;
  if (count < (ssize_t)NLMSG_LENGTH(sizeof message.device) || message.head.nlmsg_type != RTM_NEWLINK) return -ENODEV;
  *link = (struct csystem_link){.index = index, .is_up = (message.device.ifi_flags & IFF_UP) != 0};
  int left = (int)count - (int)NLMSG_LENGTH(sizeof message.device);
  for (struct rtattr *each = (struct rtattr *)message.attributes; RTA_OK(each, left); each = RTA_NEXT(each, left)) {
    if (each->rta_type == IFLA_MASTER) link->master = *(int *)RTA_DATA(each);
    if (each->rta_type == IFLA_LINK) link->peer = *(int *)RTA_DATA(each);
  }
  return 0;
}

struct lookup {
  const char *path, *name;
  struct csystem_link link;
  int result;
};

/// Runs on its own thread, which never has to leave the namespace again.
static void *find_in_namespace(void *argument) {
  struct lookup *lookup = argument;
  lookup->result = csystem_network_enter(lookup->path);
  if (lookup->result == 0) lookup->result = csystem_link_find(lookup->name, &lookup->link);
  return NULL;
}

int csystem_link_find_peer(const char *path, const char *name, struct csystem_link *link) {
  struct lookup inner = {.path = path, .name = name};
  pthread_t thread;
  int error = pthread_create(&thread, NULL, find_in_namespace, &inner);
  if (!error) error = pthread_join(thread, NULL);
  if (error || inner.result) return error ? -error : inner.result;
  char outer[IF_NAMESIZE];
  if (!if_indextoname((unsigned)inner.link.peer, outer)) return errno == ENXIO ? -ENODEV : -errno;
  int result = csystem_link_find(outer, link);
  // A macvlan device names its parent in the same way, but only the ends of a pair name each other.
  return result == 0 && link->peer != inner.link.index ? -ENODEV : result;
}
