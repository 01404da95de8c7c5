// Linked into the portable programs by portable.sh. Debian 12's static libraries call four functions that glibc 2.34
// lacks, or has only in an older version, and these take their places.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <link.h>
#include <math.h>
#include <openssl/crypto.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

// For libcrypt's salts.
void arc4random_buf(void *buffer, size_t count) {
  for (size_t done = 0; done < count; done += 256) {
    if (getentropy((char *)buffer + done, count - done < 256 ? count - done : 256)) abort();
  }
}

// For libstdc++'s random_device.
uint32_t arc4random(void) {
  uint32_t number;
  arc4random_buf(&number, sizeof number);
  return number;
}

// For Swift's Glibc module. The square of a float cannot overflow a double.
float hypotf(float x, float y) { return isinf(x) || isinf(y) ? INFINITY : (float)sqrt((double)x * x + (double)y * y); }

struct search {
  uintptr_t address;
  void *unwind_table;
};

static int search_object(struct dl_phdr_info *object, size_t size, void *context) {
  (void)size;
  struct search *search = context;
  int is_inside = 0;
  search->unwind_table = NULL;
  for (const ElfW(Phdr) *segment = object->dlpi_phdr; segment < object->dlpi_phdr + object->dlpi_phnum; segment++) {
    uintptr_t start = object->dlpi_addr + segment->p_vaddr;
    if (segment->p_type == PT_LOAD && search->address - start < segment->p_memsz) is_inside = 1;
    if (segment->p_type == PT_GNU_EH_FRAME) search->unwind_table = (void *)start;
  }
  return is_inside;
}

// For libgcc's unwinder, which reads no other field on x86-64 and arm64.
int _dl_find_object(void *address, struct dl_find_object *result) {
  struct search search = {.address = (uintptr_t)address};
  if (!dl_iterate_phdr(search_object, &search) || !search.unwind_table) return -1;
  *result = (struct dl_find_object){.dlfo_eh_frame = search.unwind_table};
  return 0;
}

// The host's openssl.cnf is written for the host's OpenSSL, and may load that version's providers into this one.
__attribute__((constructor)) static void ignore_openssl_configuration(void) {
  if (!OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL)) abort();
}
