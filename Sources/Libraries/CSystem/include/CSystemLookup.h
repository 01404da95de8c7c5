#ifndef NOMADD_CSYSTEM_LOOKUP_H
#define NOMADD_CSYSTEM_LOOKUP_H

#include <stdint.h>

enum {
  /// Space for one host name and its terminator.
  CSYSTEM_SRV_NAME_BYTES = 256,
};

/// Looks up SRV records with the C library's resolver; blocks. Writes up to `maximum` names, CSYSTEM_SRV_NAME_BYTES
/// apart, and their ports. Returns the number of records, or -1 if there was no answer.
int csystem_lookup_srv(const char *name, char *names, uint16_t *ports, int maximum);

#endif
