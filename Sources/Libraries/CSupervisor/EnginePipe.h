#ifndef NOMADD_ENGINE_PIPE_H
#define NOMADD_ENGINE_PIPE_H

/// Takes the pipe to a container's engine from a socket of `supervisor_mailbox`, which then accepts nothing more.
/// Returns -1 if the container has sent no unnamed pipe. Whatever else it has sent is closed.
int supervisor_take_engine_pipe(int mailbox);

#endif
