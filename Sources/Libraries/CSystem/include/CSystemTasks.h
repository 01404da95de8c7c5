#ifndef NOMADD_CSYSTEM_TASKS_H
#define NOMADD_CSYSTEM_TASKS_H

#include <stddef.h>
#include <stdint.h>

/// Creates an in-memory file with these bytes, positioned at the start. Returns the descriptor or a negative errno.
int csystem_memory_file(const void *bytes, size_t count);

/// Starts a program that is searched in PATH, with `count` descriptors from 0 on (-1: /dev/null) and default signal
/// handling; if detached, in a session of its own. Returns its process ID or a negative errno.
int csystem_spawn(char *const *arguments, char *const *environment, const int *streams, int count, int is_detached);

/// syncfs(2), which Swift's Glibc lacks.
int csystem_sync_file_system(int descriptor);

/// Kills the processes of the cgroup at this path. With cgroups v1, one that is forking may escape.
void csystem_kill_group(const char *group);

/// Mounts a tmpfs on a directory that is not a link, or changes its options. Returns 0 or a negative errno.
int csystem_mount_memory(const char *path, const char *options, int is_mounted);

/// Lazily unmounts whatever is mounted at `path`.
void csystem_unmount(const char *path);

/// Moves the process into a new mount namespace with slave propagation: it receives the host's mounts, and the host
/// does not see its own. Returns 0, or -1 with errno set.
int csystem_enter_own_mounts(void);

/// Makes the mount at `path` and all mounts in it read-only, in one step. Returns 0, or -1 with errno set; `ENOSYS`
/// before Linux 5.12.
int csystem_make_mounts_read_only(const char *path);

/// Sets whether the kernel follows symbolic links in the mount at `path` and in all mounts in it. Returns 0, or -1 with
/// errno set; `ENOSYS` before Linux 5.14.
int csystem_set_mounts_follow_links(const char *path, int follows);

/// Moves this process, which must have one thread, into the mount namespace of another. Returns 0, or -1 with errno
/// set.
int csystem_enter_mounts_of(int process);

/// Moves this process, which must have one thread, into a copy of its mount namespace in which no mount can be
/// separated from its parent. Does nothing on a host without user namespaces. Returns 0, or -1 with errno set.
int csystem_lock_mounts(void);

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

/// Opens the log and continues in its newest file. The caller keeps ownership of `directory`. Returns NULL if memory
/// runs out.
struct csystem_log *csystem_log_open(int directory, const char *name, uint64_t files_max, uint64_t bytes_max);

/// Appends output without ever blocking the task. Output that cannot be written is dropped, and a notice is logged once
/// writing works again. `time` is when the task wrote the output, in nanoseconds since 1970; 0 means now.
void csystem_log_append(struct csystem_log *log, const void *output, size_t count, int64_t time);

void csystem_log_close(struct csystem_log *log);

#endif
