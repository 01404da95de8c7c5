#ifndef NOMADD_CSYSTEM_TLS_H
#define NOMADD_CSYSTEM_TLS_H

/// The client side of a TLS connection, in memory. libssl is loaded on first use, so that agents without HTTPS checks
/// do not pay for it. Not thread-safe.

/// NULL if the library is missing. `name` must match the certificate, if that is verified.
void *csystem_tls_open(const char *name, int is_address, int verifies, int is_http2);
void csystem_tls_close(void *session);

/// Bytes from and to the network.
void csystem_tls_feed(void *session, const void *bytes, int count);
int csystem_tls_drain(void *session, void *bytes, int size);

/// Plaintext. Both return the number of bytes, 0 if more input is needed, and -1 when the connection has closed.
int csystem_tls_write(void *session, const void *bytes, int count);
int csystem_tls_read(void *session, void *bytes, int size);

/// Why the connection closed.
const char *csystem_tls_reason(void *session);

#endif
