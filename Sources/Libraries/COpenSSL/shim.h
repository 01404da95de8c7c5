#ifndef NOMADD_COPENSSL_SHIM_H
#define NOMADD_COPENSSL_SHIM_H
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/rsa.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

// These operations are macros with a cast, or take variable arguments, which Swift does not import.
static inline int copenssl_set_tag(EVP_CIPHER_CTX *context, void *tag, int bytes) {
  return EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, bytes, tag);
}

static inline int copenssl_get_tag(EVP_CIPHER_CTX *context, void *tag, int bytes) {
  return EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, bytes, tag);
}

static inline EVP_PKEY *copenssl_generate_p256(void) { return EVP_EC_gen("P-256"); }
static inline void copenssl_free(void *memory) { OPENSSL_free(memory); }
static inline int copenssl_reason(unsigned long error) { return ERR_GET_REASON(error); }

static inline void copenssl_set_server_name(SSL *session, const char *name) { SSL_set_tlsext_host_name(session, name); }

// No resumption and no renegotiation: every connection proves its certificate once. Idle sessions hold no buffers.
static inline void copenssl_configure(SSL_CTX *context, const char *groups, long maximum_chain_bytes) {
  SSL_CTX_set_options(context, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION | SSL_OP_CIPHER_SERVER_PREFERENCE);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
  SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256");
  SSL_CTX_set1_groups_list(context, groups);
  SSL_CTX_set_max_cert_list(context, maximum_chain_bytes);
}
#endif
