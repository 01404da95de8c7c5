#ifndef NOMADD_CSQLITE_SHIM_H
#define NOMADD_CSQLITE_SHIM_H
#include <sqlite3.h>
#include <stdint.h>
#include <time.h>

/// Binds a copy of the text. Swift does not see `SQLITE_TRANSIENT`.
static inline int csqlite_bind_text(sqlite3_stmt *statement, int place, const char *text, int count) {
  return sqlite3_bind_text(statement, place, text, count, SQLITE_TRANSIENT);
}

/// Binds a copy of the bytes. A null pointer would bind NULL.
static inline int csqlite_bind_bytes(sqlite3_stmt *statement, int place, const uint8_t *bytes, int count) {
  return sqlite3_bind_blob(statement, place, count ? (const void *)bytes : "", count, SQLITE_TRANSIENT);
}

static inline intptr_t csqlite_milliseconds(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static inline int csqlite_is_late(void *deadline) { return csqlite_milliseconds() >= (intptr_t)deadline; }

/// Makes the connection's statements fail with `SQLITE_INTERRUPT` once this time has passed.
static inline void csqlite_limit_time(sqlite3 *connection, intptr_t milliseconds) {
  sqlite3_progress_handler(connection, 2000, csqlite_is_late, (void *)(csqlite_milliseconds() + milliseconds));
}
#endif
