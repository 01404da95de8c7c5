#define _GNU_SOURCE
#include "LogCopies.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "CSystemTasks.h"

struct copy {
  struct copy *next;
  /// Locked while it is copied, because two supervisors exist after an upgrade.
  int pipe;
  dev_t device;
  ino_t inode;
  /// -1 while the agent is down.
  int agent;
  /// NULL until the pipe is locked.
  struct csystem_log *log;
  /// What the log is opened with; -1 afterwards.
  int directory;
  uint64_t files_max, bytes_max;
  char name[];
};

static struct copy *copies;
static int events = -1;
static size_t waiting_count;

int supervisor_copies_begin(void) { return events = epoll_create1(EPOLL_CLOEXEC); }
bool supervisor_copies_exist(void) { return copies != NULL; }
bool supervisor_copies_wait(void) { return waiting_count > 0; }

static bool watch(int file, struct copy *copy) {
  return epoll_ctl(events, EPOLL_CTL_ADD, file, &(struct epoll_event){.events = EPOLLIN, .data.ptr = copy}) == 0;
}

/// Closing is not enough here and below: children that are still starting have copies of the descriptors.
static void drop_agent(struct copy *copy) {
  if (copy->agent < 0) return;
  epoll_ctl(events, EPOLL_CTL_DEL, copy->agent, NULL);
  shutdown(copy->agent, SHUT_RDWR);
  close(copy->agent);
  copy->agent = -1;
}

static void finish(struct copy *copy) {
  if (copy->log != NULL) csystem_log_close(copy->log);
  if (copy->log == NULL) waiting_count--;
  if (copy->directory >= 0) close(copy->directory);
  epoll_ctl(events, EPOLL_CTL_DEL, copy->pipe, NULL);
  flock(copy->pipe, LOCK_UN);
  close(copy->pipe);
  if (copy->agent >= 0) dprintf(copy->agent, "done\n");
  drop_agent(copy);
  struct copy **link = &copies;
  while (*link != copy) link = &(*link)->next;
  *link = copy->next;
  free(copy);
}

/// Returns 0 when all writers have gone, and -1 when the pipe is empty.
static ssize_t copy_once(struct copy *copy) {
  static char buffer[64 << 10];
  ssize_t count = copy->log == NULL ? -1 : read(copy->pipe, buffer, sizeof buffer);
  if (count > 0) csystem_log_append(copy->log, buffer, (size_t)count, 0);
  return count;
}

/// Reads until the pipe is empty. That is bounded, because a writer may never stop.
static ssize_t drain(struct copy *copy) {
  ssize_t count = 1;
  for (int round = 0; round < 64 && count > 0; round++) count = copy_once(copy);
  return count;
}

static void take_over(struct copy *copy) {
  if (flock(copy->pipe, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) return;
  copy->log = csystem_log_open(copy->directory, copy->name, copy->files_max, copy->bytes_max);
  if (copy->log == NULL) return;
  waiting_count--;
  close(copy->directory);
  copy->directory = -1;
  // A pipe that was opened without a writer never signals its end.
  bool has_ended = drain(copy) == 0;
  if (!has_ended && watch(copy->pipe, copy)) return;
  // Without an answer, the agent asks again.
  if (!has_ended) drop_agent(copy);
  finish(copy);
}

int supervisor_copies_add(int agent, int pipe, int directory, char **arguments) {
  struct stat facts;
  if (!arguments[1] || !arguments[2] || fstat(pipe, &facts) != 0 || !S_ISFIFO(facts.st_mode)) return EINVAL;
  for (struct copy *copy = copies; copy != NULL; copy = copy->next) {
    if (copy->device != facts.st_dev || copy->inode != facts.st_ino) continue;
    drop_agent(copy);
    if (!watch(agent, copy)) return errno;
    copy->agent = agent;
    return 0;
  }
  struct copy *copy = malloc(sizeof *copy + strlen(arguments[0]) + 1);
  if (copy == NULL) return ENOMEM;
  // Opened anew, so that the lock is not shared with the agent and ends with this process.
  char path[32];
  snprintf(path, sizeof path, "/proc/self/fd/%d", pipe);
  *copy = (struct copy){
      .next = copies,
      .pipe = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC),
      .device = facts.st_dev,
      .inode = facts.st_ino,
      .agent = agent,
      .directory = fcntl(directory, F_DUPFD_CLOEXEC, 0),
      .files_max = strtoull(arguments[1], NULL, 10),
      .bytes_max = strtoull(arguments[2], NULL, 10)};
  strcpy(copy->name, arguments[0]);
  if (copy->pipe < 0 || copy->directory < 0 || !watch(agent, copy)) {
    int error = errno;
    if (copy->pipe >= 0) close(copy->pipe);
    if (copy->directory >= 0) close(copy->directory);
    free(copy);
    return error;
  }
  copies = copy;
  waiting_count++;
  take_over(copy);
  return 0;
}

static void serve(struct copy *copy) {
  char byte;
  ssize_t count = copy->agent < 0 ? 0 : recv(copy->agent, &byte, 1, MSG_DONTWAIT);
  bool has_task_ended = count > 0;
  if (count == 0 || (count < 0 && errno != EAGAIN)) drop_agent(copy);
  if (has_task_ended) drain(copy);
  if (has_task_ended || copy_once(copy) == 0) finish(copy);
}

void supervisor_copies_serve(void) {
  enum { ready_max = 64 };
  struct epoll_event ready[ready_max];
  int count = epoll_wait(events, ready, ready_max, 0);
  for (int i = 0; i < count; i++) {
    // A copy is listed twice if both of its descriptors are ready, and the first turn may free it.
    bool is_served = false;
    for (int earlier = 0; earlier < i; earlier++) is_served |= ready[earlier].data.u64 == ready[i].data.u64;
    if (!is_served) serve(ready[i].data.ptr);
  }
  static time_t last_try;
  if (waiting_count == 0 || last_try == time(NULL)) return;
  last_try = time(NULL);
  for (struct copy *copy = copies, *next; copy != NULL; copy = next) {
    next = copy->next;
    if (copy->log == NULL) take_over(copy);
  }
}
