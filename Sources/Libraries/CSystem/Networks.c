#define _GNU_SOURCE
#include "CSystem.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <net/if.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <spawn.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/vfs.h>
#include <sys/wait.h>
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

int csystem_run(char *const *arguments, char *const *environment, const int *streams, int timeout_milliseconds) {
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  for (int number = 0; number < 3; number++) posix_spawn_file_actions_adddup2(&actions, streams[number], number);
  pid_t child;
  int error = posix_spawnp(&child, arguments[0], &actions, NULL, arguments, environment);
  posix_spawn_file_actions_destroy(&actions);
  if (error) return -error;
  struct pollfd end = {.fd = csystem_open_process(child), .events = POLLIN};
  if (end.fd < 0) {
    error = -end.fd;
  } else {
    int ready;
    while ((ready = poll(&end, 1, timeout_milliseconds)) < 0 && errno == EINTR) {}
    if (ready <= 0) error = ETIMEDOUT;
    close(end.fd);
  }
  if (error) kill(child, SIGKILL);
  int status = 0;
  while (waitpid(child, &status, 0) < 0 && errno == EINTR) {}
  return error ? -error : WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}
