#ifndef NOMADD_CJOBFILE_H
#define NOMADD_CJOBFILE_H

#include <stddef.h>
#include <stdint.h>

/// C libraries used by job files: MPFR for numbers, OpenSSL for digests and RSA, libcrypt for bcrypt.

// MARK: Numbers

enum {
  cjobfile_limbs = 8,
  /// Significant bits of a number literal in a job file.
  cjobfile_precision_maximum = 512,
  /// Binary exponents beyond this overflow to infinity or underflow to zero: 1e999999999 has a billion digits.
  cjobfile_exponent_maximum = 1 << 17,
};

/// A binary floating point number as a plain value.
typedef struct {
  /// The significand, lowest limb first.
  uint64_t limbs[cjobfile_limbs];
  int64_t exponent;
  /// Significant bits, 2 to 512. A result has as many as the more precise operand.
  int32_t precision;
  /// 0 = not a number, 1 = infinite, 2 = zero, 3 = any other; negated for negative numbers.
  int32_t kind;
} cjobfile_number;

typedef enum {
  cjobfile_add,
  cjobfile_subtract,
  cjobfile_multiply,
  cjobfile_divide,
  /// The remainder of truncating division; the dividend if the divisor is zero.
  cjobfile_remainder,
} cjobfile_operation;

typedef enum { cjobfile_floor, cjobfile_ceiling, cjobfile_truncate } cjobfile_rounding;

/// Parses a decimal number, rounded to 512 bits. The caller has validated the syntax.
cjobfile_number cjobfile_from_text(const char *text);
/// Parses an integer in base 2 to 62, with up to 512 bits. Above base 36, uppercase letters come first.
cjobfile_number cjobfile_from_digits(const char *digits, int base);
cjobfile_number cjobfile_from_integer(int64_t value);
cjobfile_number cjobfile_from_double(double value);

double cjobfile_to_double(cjobfile_number number);
/// Returns nonzero and sets `value` if the number is an integer that fits.
int cjobfile_to_integer(cjobfile_number number, int64_t *value);

cjobfile_number cjobfile_calculate(cjobfile_operation operation, cjobfile_number a, cjobfile_number b);
cjobfile_number cjobfile_round(cjobfile_rounding rounding, cjobfile_number number);
/// -1, 0 or 1; 2 if either is NaN.
int cjobfile_compare(cjobfile_number a, cjobfile_number b);

/// In double precision.
double cjobfile_power(double base, double exponent);
double cjobfile_logarithm(double value, double base);

/// The fewest decimal digits that distinguish this number from its neighbours of the same precision.
int cjobfile_shortest_digits(cjobfile_number number);
/// Writes `count` significant digits without sign or point, NUL-terminated; the value is 0.DIGITS * 10^result. `digits`
/// has room for `count` + 2 bytes. Only for finite, nonzero numbers.
int64_t cjobfile_digits(cjobfile_number number, int count, char *digits);

// MARK: Secrets

/// A bcrypt hash (`$2a$`, 60 characters and a NUL) with a cost from 4 to 31. Returns 0 on failure.
int cjobfile_bcrypt(const char *password, int cost, const uint8_t salt[16], char hash[61]);

typedef enum {
  cjobfile_rsa_done,
  /// The key is not an RSA private key in PEM format.
  cjobfile_rsa_bad_key,
  cjobfile_rsa_bad_text,
} cjobfile_rsa_result;

/// Decrypts PKCS #1 v1.5. `plain` has room for `*plain_count` bytes; on return, that is the plaintext size.
cjobfile_rsa_result cjobfile_rsa_decrypt(
  const void *key, size_t key_count, const void *cipher, size_t cipher_count, uint8_t *plain, size_t *plain_count);

#endif
