#define _GNU_SOURCE
#include "CSystemLookup.h"

#include <arpa/nameser.h>
#include <netinet/in.h>
#include <resolv.h>
#include <string.h>

int csystem_lookup_srv(const char *name, char *names, uint16_t *ports, int maximum) {
  unsigned char answer[16384];
  struct __res_state state;
  memset(&state, 0, sizeof state);
  if (res_ninit(&state) != 0) return -1;
  int length = res_nquery(&state, name, ns_c_in, ns_t_srv, answer, sizeof answer);
  res_nclose(&state);
  if (length < 0 || length > (int)sizeof answer) return -1;
  ns_msg message;
  if (ns_initparse(answer, length, &message) != 0) return -1;
  int found = 0;
  for (int i = 0; i < ns_msg_count(message, ns_s_an) && found < maximum; i++) {
    ns_rr record;
    if (ns_parserr(&message, ns_s_an, i, &record) != 0) continue;
    if (ns_rr_type(record) != ns_t_srv || ns_rr_rdlen(record) < 7) continue;
    const unsigned char *data = ns_rr_rdata(record);
    char *target = names + (size_t)found * CSYSTEM_SRV_NAME_BYTES;
    if (ns_name_uncompress(answer, answer + length, data + 6, target, CSYSTEM_SRV_NAME_BYTES) < 0) continue;
    ports[found++] = ns_get16(data + 4);
  }
  return found;
}
