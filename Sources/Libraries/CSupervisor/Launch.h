#ifndef NOMADD_LAUNCH_H
#define NOMADD_LAUNCH_H

/// What the agent asks the supervisor to run. All strings point into `bytes`.
struct launch {
  char *bytes, **strings;
  char *record, *user, *directory, *program, *network, *pid_file, *memory_group, *cpu_group;
  char **arguments, **environment;
};

/// Returns 0 or an errno. The caller frees `bytes` and `strings` in either case.
int supervisor_launch_read(int file, struct launch *launch);

/// Executes the task in a new process once a byte arrives on `gate`. On failure, writes the reason to `gate`.
_Noreturn void supervisor_launch(const struct launch *launch, int input, int output, int errors, int gate);

#endif
