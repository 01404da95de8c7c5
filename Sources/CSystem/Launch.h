#ifndef NOMADD_LAUNCH_H
#define NOMADD_LAUNCH_H

/// What the agent asks the supervisor to run. All texts point into `bytes`.
struct launch {
  char *bytes, **texts;
  char *record, *user, *directory, *program, *network, *pid_file, *memory_group, *cpu_group;
  char **arguments, **environment;
};

/// Returns 0 or an errno. The caller frees `bytes` and `texts` in either case.
int csystem_launch_read(int file, struct launch *launch);

/// Turns a new process into the task once a byte arrives on `gate`, or writes there why it cannot.
_Noreturn void csystem_launch(const struct launch *launch, int output, int errors, int gate);

#endif
