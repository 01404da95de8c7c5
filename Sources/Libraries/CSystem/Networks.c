#define _GNU_SOURCE
#include "CSystem.h"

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

// sysfs has the same facts, but shows the devices of the namespace in which it was mounted.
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
  }
  return 0;
}
