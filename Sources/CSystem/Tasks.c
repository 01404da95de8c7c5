#define _GNU_SOURCE
#include "CSystemTasks.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/syscall.h>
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

void csystem_remove_tree(const char *path) {
  char *paths[] = {(char *)path, NULL};
  FTS *walk = fts_open(paths, FTS_PHYSICAL | FTS_XDEV | FTS_NOCHDIR, NULL);
  if (walk == NULL) return;
  for (FTSENT *entry; (entry = fts_read(walk)) != NULL;) {
    if (entry->fts_info == FTS_DP) {
      rmdir(entry->fts_accpath);
    } else if (entry->fts_info != FTS_D) {
      unlink(entry->fts_accpath);
    }
  }
  fts_close(walk);
}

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

void csystem_unmount(const char *path) { umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW); }
