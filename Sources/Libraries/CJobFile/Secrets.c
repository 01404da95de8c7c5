#include <crypt.h>
#include <openssl/bio.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <string.h>

#include "CJobFile.h"

int cjobfile_bcrypt(const char *password, int cost, const uint8_t salt[16], char hash[61]) {
  struct crypt_data data;
  memset(&data, 0, sizeof data);
  char setting[CRYPT_GENSALT_OUTPUT_SIZE];
  if (!crypt_gensalt_rn("$2a$", (unsigned long)cost, (const char *)salt, 16, setting, sizeof setting)) return 0;
  const char *result = crypt_rn(password, setting, &data, sizeof data);
  if (result == NULL || strlen(result) != 60) return 0;
  memcpy(hash, result, 61);
  return 1;
}

cjobfile_rsa_result cjobfile_rsa_decrypt(
  const void *key, size_t key_count, const void *cipher, size_t cipher_count, uint8_t *plain, size_t *plain_count) {
  BIO *source = BIO_new_mem_buf(key, (int)key_count);
  // An empty passphrase, or OpenSSL would prompt on the terminal for an encrypted key.
  EVP_PKEY *private_key = source ? PEM_read_bio_PrivateKey(source, NULL, NULL, (void *)"") : NULL;
  BIO_free(source);
  if (private_key == NULL || EVP_PKEY_get_base_id(private_key) != EVP_PKEY_RSA) {
    EVP_PKEY_free(private_key);
    return cjobfile_rsa_bad_key;
  }
  EVP_PKEY_CTX *context = EVP_PKEY_CTX_new(private_key, NULL);
  int is_done = context != NULL && EVP_PKEY_decrypt_init(context) == 1 &&
                EVP_PKEY_CTX_set_rsa_padding(context, RSA_PKCS1_PADDING) == 1 &&
                EVP_PKEY_decrypt(context, plain, plain_count, cipher, cipher_count) == 1;
  EVP_PKEY_CTX_free(context);
  EVP_PKEY_free(private_key);
  return is_done ? cjobfile_rsa_done : cjobfile_rsa_bad_text;
}
