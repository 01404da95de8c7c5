#define _GNU_SOURCE
#include "CSystemTasks.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <signal.h>
#include <spawn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

int csystem_memory_file(const void *bytes, size_t count) {
  int file = memfd_create("task", MFD_CLOEXEC);
  if (file < 0) return -errno;
  size_t written = 0;
  while (written < count) {
    ssize_t part = write(file, (const char *)bytes + written, count - written);
    if (part < 0 && errno == EINTR) continue;
    if (part <= 0) {
      int error = errno;
      close(file);
      return -error;
    }
    written += (size_t)part;
  }
  if (lseek(file, 0, SEEK_SET) == 0) return file;
  close(file);
  return -EIO;
}

int csystem_spawn(char *const *arguments, char *const *environment, const int *streams, int count, int is_detached) {
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  for (int number = 0; number < count; number++) {
    if (streams[number] < 0) {
      posix_spawn_file_actions_addopen(&actions, number, "/dev/null", O_RDWR, 0);
    } else {
      posix_spawn_file_actions_adddup2(&actions, streams[number], number);
    }
  }
  // A library or the program that started this one may have opened descriptors without `O_CLOEXEC`.
  int error = posix_spawn_file_actions_addclosefrom_np(&actions, count);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  sigset_t signals;
  sigemptyset(&signals);
  posix_spawnattr_setsigmask(&attributes, &signals);
  sigfillset(&signals);
  posix_spawnattr_setsigdefault(&attributes, &signals);
  posix_spawnattr_setflags(
      &attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | (is_detached ? POSIX_SPAWN_SETSID : 0));
  pid_t child = 0;
  if (!error) error = posix_spawnp(&child, arguments[0], &actions, &attributes, arguments, environment);
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&actions);
  return error ? -error : child;
}

uint64_t csystem_process_start(int process) {
  char path[64], text[1024];
  snprintf(path, sizeof path, "/proc/%d/stat", process);
  int file = open(path, O_RDONLY | O_CLOEXEC);
  if (file < 0) return 0;
  ssize_t count = read(file, text, sizeof text - 1);
  close(file);
  if (count <= 0) return 0;
  text[count] = 0;
  // The name in parentheses may contain anything. The state follows as field 3; the start time is field 22.
  char *field = strrchr(text, ')');
  for (int number = 2; field != NULL && number < 22; number++) field = strchr(field + 1, ' ');
  return field == NULL ? 0 : strtoull(field + 1, NULL, 10);
}

int csystem_open_process(int process) {
#ifdef SYS_pidfd_open
  int file = (int)syscall(SYS_pidfd_open, process, 0);
  return file < 0 ? -errno : file;
#else
  return -ENOSYS;
#endif
}

struct removal {
  /// Trees that are too deep for one descriptor per level are moved here, and deleted in a later round.
  int top;
  unsigned long moved_count;
};

static void remove_entry(struct removal *removal, int parent, const char *name, int depth) {
  enum { depth_max = 32 };
  // A mount point fails with EBUSY, so it is never entered.
  if (unlinkat(parent, name, 0) == 0 || errno != EISDIR) return;
  if (unlinkat(parent, name, AT_REMOVEDIR) == 0 || (errno != ENOTEMPTY && errno != EEXIST)) return;
  // Without root, a read-only directory cannot be emptied.
  if (geteuid() != 0) fchmodat(parent, name, 0700, AT_SYMLINK_NOFOLLOW);
  if (depth == depth_max) {
    char moved[64];
    snprintf(moved, sizeof moved, ".deep.%d.%lu", getpid(), removal->moved_count);
    if (renameat(parent, name, removal->top, moved) == 0) removal->moved_count++;
    return;
  }
  int directory = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
  DIR *listing = directory < 0 ? NULL : fdopendir(directory);
  if (listing == NULL) {
    if (directory >= 0) close(directory);
    return;
  }
  if (depth == 0) removal->top = directory;
  for (bool is_due = true; is_due; rewinddir(listing)) {
    unsigned long before = removal->moved_count;
    for (struct dirent *entry; (entry = readdir(listing)) != NULL;) {
      if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
      remove_entry(removal, directory, entry->d_name, depth + 1);
    }
    is_due = depth == 0 && removal->moved_count != before;
  }
  closedir(listing);
  unlinkat(parent, name, AT_REMOVEDIR);
}

void csystem_remove_tree(const char *path) { remove_entry(&(struct removal){.top = -1}, AT_FDCWD, path, 0); }

int csystem_set_affinity(int thread, const uint16_t *cores, size_t count) {
  cpu_set_t set;
  CPU_ZERO(&set);
  for (size_t i = 0; i < count; i++) CPU_SET(cores[i], &set);
  return sched_setaffinity(thread, sizeof set, &set) == 0 ? 0 : -errno;
}

int csystem_sync_file_system(int descriptor) { return syncfs(descriptor); }

void csystem_kill_group(const char *group) {
  if (*group == 0) return;
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%s/cgroup.kill", group);
  int file = open(path, O_WRONLY | O_CLOEXEC);
  if (file >= 0) {
    ssize_t count = write(file, "1", 1);
    close(file);
    if (count == 1) return;
  }
  snprintf(path, sizeof path, "%s/cgroup.procs", group);
  FILE *list = fopen(path, "re");
  if (list == NULL) return;
  for (int process; fscanf(list, "%d", &process) == 1;) {
    if (process > 1) kill(process, SIGKILL);
  }
  fclose(list);
}

int csystem_mount_memory(const char *path, const char *options, int is_mounted) {
  int directory = open(path, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
  if (directory < 0) return -errno;
  char place[64];
  snprintf(place, sizeof place, "/proc/self/fd/%d", directory);
  unsigned long flags = MS_NOEXEC | MS_NOSUID | MS_NODEV | (is_mounted ? MS_REMOUNT : 0);
  int result = mount("tmpfs", place, "tmpfs", flags, options) == 0 ? 0 : -errno;
  close(directory);
  return result;
}

int csystem_enter_own_mounts(void) {
  return unshare(CLONE_NEWNS) == 0 && mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) == 0 ? 0 : -1;
}

int csystem_enter_mounts_of(int process) {
  char path[64];
  snprintf(path, sizeof path, "/proc/%d/ns/mnt", process);
  int file = open(path, O_RDONLY | O_CLOEXEC);
  if (file < 0) return -1;
  int result = setns(file, CLONE_NEWNS);
  int error = errno;
  close(file);
  errno = error;
  return result;
}

// The kernel locks mounts whenever it copies them for another user namespace. A child makes such a copy, and this
// process copies that one back, so it never leaves its own user namespace.
int csystem_lock_mounts(void) {
  pid_t child = fork();
  if (child < 0) return -1;
  if (child == 0) {
    if (unshare(CLONE_NEWUSER | CLONE_NEWNS) != 0) _exit(errno);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    raise(SIGSTOP);
    _exit(EINTR);
  }
  int status;
  while (waitpid(child, &status, WUNTRACED) < 0) {
    if (errno != EINTR) return -1;
  }
  if (!WIFSTOPPED(status)) {
    errno = WIFEXITED(status) ? WEXITSTATUS(status) : EINTR;
    // These errors mean that the host gives the agent no user namespace.
    return errno == EPERM || errno == EACCES || errno == EINVAL || errno == ENOSPC ? 0 : -1;
  }
  int result = csystem_enter_mounts_of(child) == 0 ? unshare(CLONE_NEWNS) : -1;
  int error = errno;
  kill(child, SIGKILL);
  while (waitpid(child, NULL, 0) < 0 && errno == EINTR) continue;
  errno = error;
  return result;
}

// The kernel's `MOUNT_ATTR_RDONLY`, `MOUNT_ATTR_NOSYMFOLLOW` and `AT_RECURSIVE`, which older headers lack.
enum { attribute_read_only = 1, attribute_no_links = 0x200000, recursive = 0x8000 };

static int change_mounts(const char *path, uint64_t set, uint64_t clear) {
  // The kernel's `struct mount_attr`.
  struct {
    uint64_t set, clear, propagation, user_namespace;
  } attributes = {.set = set, .clear = clear};
  return (int)syscall(SYS_mount_setattr, AT_FDCWD, path, recursive, &attributes, sizeof attributes);
}

int csystem_make_mounts_read_only(const char *path) { return change_mounts(path, attribute_read_only, 0); }

int csystem_set_mounts_follow_links(const char *path, int follows) {
  // Linux 5.12 and 5.13 have the call without the attribute. They fail with EINVAL before resolving the path, so an
  // empty path detects them.
  if (change_mounts("", attribute_no_links, 0) != 0 && errno == EINVAL) {
    errno = ENOSYS;
    return -1;
  }
  return follows ? change_mounts(path, 0, attribute_no_links) : change_mounts(path, attribute_no_links, 0);
}

void csystem_unmount(const char *path) { umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW); }
