#ifndef NOMADD_CSYSTEM_TLS_H
#define NOMADD_CSYSTEM_TLS_H

/// The client's side of a TLS connection, in memory. libssl is loaded at the first use, so that agents without HTTPS
/// checks do not pay for it. For one thread only.

/// NULL if the library is missing. `name` is what the certificate must have, if it is verified.
void *csystem_tls_open(const char *name, int is_address, int verifies, int is_http2);
void csystem_tls_close(void *session);

/// Bytes from and for the network.
void csystem_tls_feed(void *session, const void *bytes, int count);
int csystem_tls_drain(void *session, void *bytes, int size);

/// Plain text. They return the number of bytes, 0 if more must be fed first, and -1 when the connection is over.
int csystem_tls_write(void *session, const void *bytes, int count);
int csystem_tls_read(void *session, void *bytes, int size);

/// Why the connection is over.
const char *csystem_tls_reason(void *session);

#endif
