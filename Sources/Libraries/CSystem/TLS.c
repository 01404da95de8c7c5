#include "CSystemTLS.h"

#include <dlfcn.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

static void *library;
static SSL_CTX *context;
static int has_roots;

/// Every function called this way exists in all OpenSSL 3 releases.
#define CALL(name) ((__typeof__(&name))dlsym(library, #name))

void *csystem_tls_open(const char *name, int is_address, int verifies, int is_http2) {
  if (library == NULL) library = dlopen("libssl.so.3", RTLD_NOW);
  if (library == NULL) return NULL;
  if (context == NULL) context = CALL(SSL_CTX_new)(CALL(TLS_client_method)());
  if (context == NULL) return NULL;
  if (verifies && !has_roots) has_roots = CALL(SSL_CTX_set_default_verify_paths)(context);
  SSL *session = CALL(SSL_new)(context);
  if (session == NULL) return NULL;
  CALL(SSL_set_bio)(session, CALL(BIO_new)(CALL(BIO_s_mem)()), CALL(BIO_new)(CALL(BIO_s_mem)()));
  CALL(SSL_set_connect_state)(session);
  if (!is_address) CALL(SSL_ctrl)(session, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, (void *)name);
  if (is_http2) CALL(SSL_set_alpn_protos)(session, (const unsigned char *)"\2h2", 3);
  if (!verifies) return session;
  CALL(SSL_set_verify)(session, SSL_VERIFY_PEER, NULL);
  if (CALL(SSL_set1_host)(session, name) == 1) return session;
  csystem_tls_close(session);
  return NULL;
}

void csystem_tls_close(void *session) { CALL(SSL_free)(session); }

void csystem_tls_feed(void *session, const void *bytes, int count) {
  CALL(BIO_write)(CALL(SSL_get_rbio)(session), bytes, count);
}

int csystem_tls_drain(void *session, void *bytes, int size) {
  return CALL(BIO_read)(CALL(SSL_get_wbio)(session), bytes, size);
}

static int outcome(SSL *session, int result) {
  return result > 0 ? result : CALL(SSL_get_error)(session, result) == SSL_ERROR_WANT_READ ? 0 : -1;
}

int csystem_tls_write(void *session, const void *bytes, int count) {
  CALL(ERR_clear_error)();
  return outcome(session, CALL(SSL_write)(session, bytes, count));
}

int csystem_tls_read(void *session, void *bytes, int size) {
  CALL(ERR_clear_error)();
  return outcome(session, CALL(SSL_read)(session, bytes, size));
}

const char *csystem_tls_reason(void *session) {
  long verdict = CALL(SSL_get_verify_result)(session);
  if (verdict != X509_V_OK && CALL(SSL_get_verify_mode)(session)) return CALL(X509_verify_cert_error_string)(verdict);
  const char *reason = CALL(ERR_reason_error_string)(CALL(ERR_peek_last_error)());
  return reason == NULL ? "closed without an answer" : reason;
}
