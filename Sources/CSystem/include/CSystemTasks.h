#ifndef NOMADD_CSYSTEM_TASKS_H
#define NOMADD_CSYSTEM_TASKS_H

#include <stddef.h>
#include <stdint.h>

/// Makes a file in memory with these bytes, to be read from its start. Returns the descriptor or a negative errno.
int csystem_memory_file(const void *bytes, size_t count);

/// Is the parent of a client's tasks, so that their exit codes are kept when the agent is away. Descriptor 0 listens
/// at `path`. Returns an exit status when no task is left and all output has been read.
///
/// Each connection brings three descriptors: a request, and the task's output and errors. The request is texts, each
/// followed by a zero byte: those of `struct launch` in their order, with the number of arguments before the arguments.
/// The answer is one line: that of the record file, or `failed ` and the reason.
///
/// The record file says `running PID START PARENT START` before the task runs, and `exited CODE SIGNAL` before it is
/// reaped. START is the time from /proc/PID/stat, which tells a process from a later one with the same number.
int csystem_supervise(const char *path);

/// Sends three descriptors to the socket `name` in a directory. Returns the connection or a negative errno. If nobody
/// listened, `listener` is a new socket for the caller to hand to a supervisor and to close; else it is -1.
int csystem_supervisor_send(const char *directory, const char *name, const int *files, int *listener);

/// Takes the three descriptors. Returns 0 or a negative errno.
int csystem_supervisor_receive(int connection, int *files);

/// Whether the other end of a Unix socket has the user of this process.
int csystem_is_own_user(int socket);

/// A hash of what children get from this process: program, namespaces, directory, capabilities, limits and user.
uint64_t csystem_inheritance(void);

/// Kills the processes of the control group with this directory. With cgroups v1, one that forks meanwhile may escape.
void csystem_kill_group(const char *group);

/// Mounts a tmpfs on a directory that is not a link, or changes its options. Returns 0 or a negative errno.
int csystem_mount_memory(const char *path, const char *options, int is_mounted);

/// Detaches what is mounted there, if anything.
void csystem_unmount(const char *path);

/// The start time of a process as in its record; 0 if there is no such process.
uint64_t csystem_process_start(int process);

/// A descriptor that becomes readable when the process has ended, or a negative errno.
int csystem_open_process(int process);

/// Deletes a directory with all that is in it, without following links or leaving its file system. What cannot be
/// deleted stays.
void csystem_remove_tree(const char *path);

#endif
