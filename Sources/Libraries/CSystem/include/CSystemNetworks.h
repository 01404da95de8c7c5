#ifndef NOMADD_CSYSTEM_NETWORKS_H
#define NOMADD_CSYSTEM_NETWORKS_H

/// Pins a network namespace at `path`: the one that `source` refers to or, if that is empty, a new one with loopback
/// up. Returns 0 or a negative errno.
int csystem_network_keep(const char *source, const char *path);
void csystem_network_release(const char *path);
int csystem_is_namespace(const char *path);

/// Moves the calling thread into the namespace. Returns 0 or a negative errno.
int csystem_network_enter(const char *path);

/// Runs a program with these three standard streams, and kills it on timeout. Returns its exit code or a negative
/// errno.
int csystem_run(char *const *arguments, char *const *environment, const int *streams, int timeout_milliseconds);

#endif
