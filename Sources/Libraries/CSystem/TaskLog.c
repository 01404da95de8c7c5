#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "CSystemTasks.h"
#include "LogTimes.h"

enum {
  /// Longer lines are split.
  line_max = 64 << 10,
  /// The limit on directory entries to scan, since a task can create any number of files in its log directory.
  listed_max = 10000,
};

struct csystem_log {
  int directory;
  /// The current log file; -1 while it cannot be opened.
  int file;
  uint64_t number, size, files_max, bytes_max;
  /// How much could not be written since the last write that succeeded, and why.
  uint64_t dropped;
  int error;
  struct log_times times;
  char name[];
};

typedef char file_name[NAME_MAX + 32];

static const char *name_of(const struct csystem_log *log, uint64_t number, file_name name) {
  snprintf(name, sizeof(file_name), "%s.%" PRIu64, log->name, number);
  return name;
}

static uint64_t newest_number(const struct csystem_log *log) {
  int directory = openat(log->directory, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  DIR *listing = directory < 0 ? NULL : fdopendir(directory);
  if (listing == NULL) {
    if (directory >= 0) close(directory);
    return 0;
  }
  size_t length = strlen(log->name);
  uint64_t newest = 0;
  struct dirent *entry;
  for (int count = 0; count < listed_max && (entry = readdir(listing)) != NULL; count++) {
    if (strncmp(entry->d_name, log->name, length) != 0 || entry->d_name[length] != '.') continue;
    char *end;
    uint64_t number = strtoull(entry->d_name + length + 1, &end, 10);
    if (*end == 0 && number <= UINT32_MAX && number > newest) newest = number;
  }
  closedir(listing);
  return newest;
}

/// Advances to the next file number. The oldest file is deleted before the next is opened, to free space on a full
/// disk.
static void next_number(struct csystem_log *log) {
  if (log->file >= 0) close(log->file);
  log->file = -1;
  log->size = 0;
  log_times_close(&log->times);
  if (++log->number < log->files_max) return;
  // More than one file is surplus after an update has lowered `max_files`.
  uint64_t surplus = log->number - log->files_max;
  for (uint64_t count = 0; count <= surplus && count < listed_max; count++) {
    file_name name;
    bool is_removed = unlinkat(log->directory, name_of(log, surplus - count, name), 0) == 0;
    log_times_remove(log->directory, name);
    if (!is_removed) break;
  }
}

/// A task can put anything at this path, so it is opened for writing only once it is known to be a regular file.
static bool open_file(struct csystem_log *log) {
  if (log->file >= 0) return true;
  file_name name;
  int flags = O_WRONLY | O_APPEND | O_NONBLOCK | O_CLOEXEC;
  log->file = openat(log->directory, name_of(log, log->number, name), flags | O_CREAT | O_EXCL, 0644);
  // A sidecar of another user reads the logs, whatever the umask is. If this fails, the output is still worth keeping.
  if (log->file >= 0) fchmod(log->file, 0644);
  if (log->file >= 0 || errno != EEXIST) return log->file >= 0;
  int found = openat(log->directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
  if (found < 0) return false;
  struct stat status;
  if (fstat(found, &status) == 0 && S_ISREG(status.st_mode)) {
    snprintf(name, sizeof name, "/proc/self/fd/%d", found);
    log->file = open(name, flags);
    log->size = log->file < 0 ? 0 : (uint64_t)status.st_size;
  } else {
    next_number(log);
    errno = EEXIST;
  }
  int error = errno;
  close(found);
  errno = error;
  return log->file >= 0;
}

/// Returns how many bytes were not written.
static size_t write_all(struct csystem_log *log, const char *bytes, size_t count) {
  while (count > 0) {
    ssize_t part = write(log->file, bytes, count);
    if (part < 0 && errno == EINTR) continue;
    if (part <= 0) break;
    bytes += part;
    count -= (size_t)part;
    log->size += (uint64_t)part;
  }
  return count;
}

static bool note_dropped(struct csystem_log *log) {
  if (log->dropped == 0) return true;
  char note[256];
  snprintf(
      note, sizeof note, "\n[nomadd: %" PRIu64 " bytes of output were dropped: %s]\n", log->dropped,
      strerror(log->error));
  if (write_all(log, note, strlen(note)) > 0) return false;
  log->dropped = 0;
  return true;
}

static void put(struct csystem_log *log, const char *bytes, size_t count, int64_t time) {
  if (open_file(log)) {
    // The time comes first, so that a reader who finds the output finds its time too.
    file_name name;
    log_times_record(&log->times, log->directory, name_of(log, log->number, name), log->file, log->bytes_max, time);
    if (note_dropped(log)) count = write_all(log, bytes, count);
  }
  if (count > 0) log->error = errno;
  log->dropped += count;
}

struct csystem_log *csystem_log_open(int directory, const char *name, uint64_t files_max, uint64_t bytes_max) {
  struct csystem_log *log = malloc(sizeof *log + strlen(name) + 1);
  if (log == NULL) return NULL;
  *log = (struct csystem_log){
      .directory = fcntl(directory, F_DUPFD_CLOEXEC, 0), .file = -1, .files_max = files_max, .bytes_max = bytes_max};
  log->times.file = -1;
  strcpy(log->name, name);
  log->number = newest_number(log);
  open_file(log);
  return log;
}

static void rotate(struct csystem_log *log) {
  next_number(log);
  open_file(log);
}

/// If the current file was deleted, continues with the next file number, which is where log followers expect output.
static void leave_deleted_file(struct csystem_log *log) {
  struct stat status;
  if (log->file < 0 || fstat(log->file, &status) != 0 || status.st_nlink > 0) return;
  file_name name;
  log_times_remove(log->directory, name_of(log, log->number, name));
  rotate(log);
}

void csystem_log_append(struct csystem_log *log, const void *output, size_t count, int64_t time) {
  if (time <= 0) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    time = (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
  }
  leave_deleted_file(log);
  for (const char *bytes = output; count > 0; rotate(log)) {
    uint64_t available = log->size < log->bytes_max ? log->bytes_max - log->size : 0;
    // Rotate after the last line that fits, or else at the end of the current line.
    const char *end = count <= available ? NULL : memrchr(bytes, '\n', available);
    if (count > available && end == NULL) end = memchr(bytes, '\n', count);
    if (end == NULL && log->size >= log->bytes_max + line_max) continue;
    size_t length = end == NULL ? count : (size_t)(end + 1 - bytes);
    put(log, bytes, length, time);
    if (end == NULL) return;
    bytes += length;
    count -= length;
  }
}

void csystem_log_close(struct csystem_log *log) {
  if (log->dropped > 0 && open_file(log)) note_dropped(log);
  if (log->file >= 0) close(log->file);
  if (log->directory >= 0) close(log->directory);
  log_times_close(&log->times);
  free(log);
}
