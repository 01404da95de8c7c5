#ifndef NOMADD_CSYSTEM_TASKS_H
#define NOMADD_CSYSTEM_TASKS_H

#include <stddef.h>
#include <stdint.h>

/// Creates an in-memory file with these bytes, positioned at the start. Returns the descriptor or a negative errno.
int csystem_memory_file(const void *bytes, size_t count);

/// Acts as the parent of a client's tasks, so that their exit codes and output need no agent. Descriptor 0 listens at
/// `path`. Returns an exit status when no task is left and all output has been copied.
///
/// Each connection passes three descriptors: a request, and the task's stdout and stderr. The request consists of
/// NUL-terminated strings: those of `struct launch` in order, with the argument count before the arguments. The answer
/// is one line: the record, or `failed ` and the reason.
///
/// A request without a program passes a named pipe and a directory instead, and has the arguments of
/// `csystem_log_open`. The pipe is copied to that log until its writers have gone, or until the agent sends a byte and
/// the pipe is empty. Then the answer is `done`. Asking again for the same pipe only replaces the connection.
///
/// The record file contains `running PID START PARENT START` before the task runs, and `exited CODE SIGNAL` before it
/// is reaped. START is the start time from /proc/PID/stat, which guards against PID reuse.
int csystem_supervise(const char *path);

/// Sends three descriptors to the socket `name` in a directory. Returns the connection or a negative errno. If nothing
/// was listening, `listener` is a new socket for the caller to pass to a supervisor and close; otherwise it is -1.
int csystem_supervisor_send(const char *directory, const char *name, const int *files, int *listener);

/// Receives the three descriptors. Returns 0 or a negative errno.
int csystem_supervisor_receive(int connection, int *files);

/// Whether the peer of a Unix socket runs as the same user as this process.
int csystem_is_own_user(int socket);

/// A hash of what children inherit from this process: program, namespaces, directory, capabilities, limits and user.
uint64_t csystem_inheritance(void);

/// Kills the processes of the cgroup at this path. With cgroups v1, one that is forking may escape.
void csystem_kill_group(const char *group);

/// Mounts a tmpfs on a directory that is not a link, or changes its options. Returns 0 or a negative errno.
int csystem_mount_memory(const char *path, const char *options, int is_mounted);

/// Detaches what is mounted there, if anything.
void csystem_unmount(const char *path);

/// The start time of a process as in its record; 0 if there is no such process.
uint64_t csystem_process_start(int process);

/// A descriptor that becomes readable when the process exits, or a negative errno.
int csystem_open_process(int process);

/// Deletes a directory recursively, without following links or leaving its file system. Skips what cannot be deleted.
void csystem_remove_tree(const char *path);

/// Lets a thread run on these cores only. Returns 0 or a negative errno.
int csystem_set_affinity(int thread, const uint16_t *cores, size_t count);

/// The output of a task in numbered files, `<name>.0` and so on: numbers only grow, and the oldest files are deleted.
struct csystem_log;

/// Continues in the newest file. The directory's descriptor stays the caller's. NULL without memory.
struct csystem_log *csystem_log_open(int directory, const char *name, uint64_t files_max, uint64_t bytes_max);

/// Never blocks a task: what cannot be written is dropped, and a line says so once writing works again.
void csystem_log_append(struct csystem_log *log, const void *output, size_t count);

void csystem_log_close(struct csystem_log *log);

#endif
