#ifndef NOMADD_COPENSSL_SHIM_H
#define NOMADD_COPENSSL_SHIM_H
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/param_build.h>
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

// The P-256 key that follows from at least 40 random bytes, by the method of FIPS 186-5, A.2.1; NULL on failure.
static inline EVP_PKEY *copenssl_derive_p256(const unsigned char *seed, int count) {
  EVP_PKEY *key = NULL;
  unsigned char encoded[65];
  EC_GROUP *curve = EC_GROUP_new_by_curve_name(NID_X9_62_prime256v1);
  EC_POINT *point = curve ? EC_POINT_new(curve) : NULL;
  BIGNUM *modulus = curve ? BN_dup(EC_GROUP_get0_order(curve)) : NULL;
  BIGNUM *scalar = BN_bin2bn(seed, count, NULL);
  BN_CTX *scratch = BN_CTX_new();
  OSSL_PARAM_BLD *builder = OSSL_PARAM_BLD_new();
  OSSL_PARAM *parameters = NULL;
  EVP_PKEY_CTX *context = EVP_PKEY_CTX_new_from_name(NULL, "EC", NULL);
  if (point && modulus && scalar && scratch && builder && context && BN_sub_word(modulus, 1) &&
      BN_nnmod(scalar, scalar, modulus, scratch) && BN_add_word(scalar, 1) &&
      EC_POINT_mul(curve, point, scalar, NULL, NULL, scratch) &&
      EC_POINT_point2oct(curve, point, POINT_CONVERSION_UNCOMPRESSED, encoded, sizeof encoded, scratch) &&
      OSSL_PARAM_BLD_push_utf8_string(builder, "group", "prime256v1", 0) &&
      OSSL_PARAM_BLD_push_BN(builder, "priv", scalar) &&
      OSSL_PARAM_BLD_push_octet_string(builder, "pub", encoded, sizeof encoded) &&
      (parameters = OSSL_PARAM_BLD_to_param(builder)) && EVP_PKEY_fromdata_init(context) == 1) {
    EVP_PKEY_fromdata(context, &key, EVP_PKEY_KEYPAIR, parameters);
  }
  EVP_PKEY_CTX_free(context);
  OSSL_PARAM_free(parameters);
  OSSL_PARAM_BLD_free(builder);
  BN_CTX_free(scratch);
  BN_clear_free(scalar);
  BN_free(modulus);
  EC_POINT_free(point);
  EC_GROUP_free(curve);
  return key;
}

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
