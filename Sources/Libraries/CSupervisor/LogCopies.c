#define _GNU_SOURCE
#include "LogCopies.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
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
#include "EnginePipe.h"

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
  /// Where a container that has not started yet will send `engine`, or -1. `writer` keeps the pipe open until then.
  int mailbox, writer;
  /// The pipe to a container's engine, which gets the output too, or -1.
  int engine;
  /// `engine` is full, and is watched in place of `pipe`. So the container waits for its engine as it would without us.
  bool is_stalled;
  uint64_t files_max, bytes_max;
  char name[];
};

static struct copy *copies;
static int events = -1;
static size_t waiting_count;
static size_t mailbox_count;

int supervisor_copies_begin(void) { return events = epoll_create1(EPOLL_CLOEXEC); }
bool supervisor_copies_exist(void) { return copies != NULL; }
bool supervisor_copies_wait(void) { return waiting_count > 0 || mailbox_count > 0; }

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

static void drop(int *file) {
  if (*file < 0) return;
  epoll_ctl(events, EPOLL_CTL_DEL, *file, NULL);
  close(*file);
  *file = -1;
}

static short readiness(int file) {
  struct pollfd entry = {.fd = file, .events = POLLIN};
  return poll(&entry, 1, 0) > 0 ? entry.revents : 0;
}

static void close_mailbox(struct copy *copy) {
  if (copy->mailbox < 0) return;
  copy->engine = supervisor_take_engine_pipe(copy->mailbox);
  drop(&copy->mailbox);
  drop(&copy->writer);
  mailbox_count--;
}

/// Changes nothing if the other descriptor cannot be watched. The one that is ready then causes another attempt.
static void set_stalled(struct copy *copy, bool is_stalled) {
  if (copy->is_stalled == is_stalled) return;
  struct epoll_event event = {.events = is_stalled ? EPOLLOUT : EPOLLIN, .data.ptr = copy};
  if (epoll_ctl(events, EPOLL_CTL_ADD, is_stalled ? copy->engine : copy->pipe, &event) != 0) return;
  epoll_ctl(events, EPOLL_CTL_DEL, is_stalled ? copy->pipe : copy->engine, NULL);
  copy->is_stalled = is_stalled;
}

/// Gives a container's engine what is in the pipe, without taking it out. Returns how many bytes may then be read.
static size_t pass_on(struct copy *copy, size_t limit) {
  if (copy->mailbox < 0 && copy->engine < 0) return limit;
  // A container sends the engine's pipe before its first output.
  short state = readiness(copy->pipe);
  if (copy->mailbox >= 0 && (state || readiness(copy->mailbox))) close_mailbox(copy);
  if (copy->engine < 0 || !(state & POLLIN)) {
    set_stalled(copy, false);
    return state ? limit : 0;
  }
  // Unlike O_NONBLOCK, this flag cannot be cleared by the container.
  ssize_t count = tee(copy->pipe, copy->engine, limit, SPLICE_F_NONBLOCK);
  bool is_full = count < 0 && errno == EAGAIN;
  set_stalled(copy, is_full);
  if (count < 0 && !is_full && !copy->is_stalled) drop(&copy->engine);
  return count > 0 ? (size_t)count : is_full ? 0 : limit;
}

static void finish(struct copy *copy) {
  close_mailbox(copy);
  drop(&copy->engine);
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

/// Returns 0 when all writers have gone, and -1 when nothing can be copied now.
static ssize_t copy_once(struct copy *copy, bool waits_for_engine) {
  static char buffer[64 << 10];
  if (copy->log == NULL) return -1;
  size_t passed = pass_on(copy, sizeof buffer);
  if (waits_for_engine && passed == 0) return -1;
  ssize_t count = read(copy->pipe, buffer, waits_for_engine ? passed : sizeof buffer);
  if (count > 0) csystem_log_append(copy->log, buffer, (size_t)count, 0);
  return count;
}

/// Reads until the pipe is empty. That is bounded, because a writer may never stop.
static ssize_t drain(struct copy *copy) {
  ssize_t count = 1;
  for (int round = 0; round < 64 && count > 0; round++) count = copy_once(copy, false);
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
  bool has_ended = copy->mailbox < 0 && drain(copy) == 0;
  if (!has_ended && watch(copy->pipe, copy) && (copy->mailbox < 0 || watch(copy->mailbox, copy))) return;
  // Without an answer, the agent asks again.
  if (!has_ended) drop_agent(copy);
  finish(copy);
}

int supervisor_copies_add(int agent, int pipe, int directory, int mailbox, char **arguments) {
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
      .mailbox = -1,
      .writer = -1,
      .engine = -1,
      .files_max = strtoull(arguments[1], NULL, 10),
      .bytes_max = strtoull(arguments[2], NULL, 10)};
  strcpy(copy->name, arguments[0]);
  bool is_open = copy->pipe >= 0 && copy->directory >= 0;
  if (is_open && fstat(mailbox, &facts) == 0 && S_ISSOCK(facts.st_mode)) {
    copy->mailbox = fcntl(mailbox, F_DUPFD_CLOEXEC, 0);
    copy->writer = open(path, O_WRONLY | O_NONBLOCK | O_CLOEXEC);
    is_open = copy->mailbox >= 0 && copy->writer >= 0;
  }
  if (!is_open || !watch(agent, copy)) {
    int error = errno;
    drop(&copy->mailbox);
    drop(&copy->writer);
    if (copy->pipe >= 0) close(copy->pipe);
    if (copy->directory >= 0) close(copy->directory);
    free(copy);
    return error;
  }
  copies = copy;
  waiting_count++;
  if (copy->mailbox >= 0) mailbox_count++;
  take_over(copy);
  return 0;
}

static void serve(struct copy *copy) {
  char byte;
  ssize_t count = copy->agent < 0 ? 0 : recv(copy->agent, &byte, 1, MSG_DONTWAIT);
  bool has_task_ended = count > 0;
  if (count == 0 || (count < 0 && errno != EAGAIN)) drop_agent(copy);
  if (has_task_ended) drain(copy);
  if (has_task_ended || copy_once(copy, true) == 0) finish(copy);
}

void supervisor_copies_serve(void) {
  enum { ready_max = 64 };
  struct epoll_event ready[ready_max];
  int count = epoll_wait(events, ready, ready_max, 0);
  for (int i = 0; i < count; i++) {
    // A copy is listed once for each of its descriptors that is ready, and the first turn may free it.
    bool is_served = false;
    for (int earlier = 0; earlier < i; earlier++) is_served |= ready[earlier].data.u64 == ready[i].data.u64;
    if (!is_served) serve(ready[i].data.ptr);
  }
  static time_t last_try;
  if (!supervisor_copies_wait() || last_try == time(NULL)) return;
  last_try = time(NULL);
  for (struct copy *copy = copies, *next; copy != NULL; copy = next) {
    next = copy->next;
    // The agent deletes the pipes of a container that will not start.
    struct stat facts;
    if (copy->mailbox >= 0 && fstat(copy->pipe, &facts) == 0 && facts.st_nlink == 0) close_mailbox(copy);
    if (copy->log == NULL) take_over(copy);
  }
}
