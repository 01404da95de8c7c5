#ifndef NOMADD_LOG_COPIES_H
#define NOMADD_LOG_COPIES_H

#include <stdbool.h>

/// The supervisor's copying of named pipes to log files.

/// Returns a descriptor that is readable when `supervisor_copies_serve` has work, or -1.
int supervisor_copies_begin(void);

/// `arguments` are the log's name, its number of files and their size in bytes. Returns 0 or an errno. On success,
/// `agent` belongs to the copy; the other descriptors stay the caller's. `mailbox` counts only if it is a socket.
int supervisor_copies_add(int agent, int pipe, int directory, int mailbox, char **arguments);

/// Reads once from each pipe that has output, so that a flood does not hold up the others.
void supervisor_copies_serve(void);

bool supervisor_copies_exist(void);

/// Whether `supervisor_copies_serve` must be called every second, because another supervisor still has a pipe, or a
/// container has yet to start.
bool supervisor_copies_wait(void);

#endif
