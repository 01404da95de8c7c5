#ifndef NOMADD_CSYSTEM_NETWORKS_H
#define NOMADD_CSYSTEM_NETWORKS_H

/// Keeps a network namespace alive as the file `path`: the one that `source` refers to, or a new one with its loopback
/// interface up if that is empty. Returns 0 or a negative errno.
int csystem_network_keep(const char *source, const char *path);
void csystem_network_release(const char *path);
int csystem_is_namespace(const char *path);

/// Moves the calling thread there. Returns 0 or a negative errno.
int csystem_network_enter(const char *path);

/// Runs a program with these three standard streams, and kills it when the time is up. Returns its exit code or a
/// negative errno.
int csystem_run(char *const *arguments, char *const *environment, const int *streams, int timeout_milliseconds);

#endif
