#ifndef NOMADD_CPATTERNS_H
#define NOMADD_CPATTERNS_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// RE2 behind a C header: Go's regular expression syntax, matched in linear time.
typedef struct cpatterns_pattern cpatterns_pattern;

/// Why a pattern is invalid, in the order of RE2's own codes.
typedef enum {
  cpatterns_no_error,
  cpatterns_internal,
  cpatterns_bad_escape,
  cpatterns_bad_character_class,
  cpatterns_bad_character_range,
  cpatterns_missing_bracket,
  cpatterns_missing_parenthesis,
  cpatterns_unexpected_parenthesis,
  cpatterns_trailing_backslash,
  cpatterns_repeat_argument,
  cpatterns_repeat_size,
  cpatterns_repeat_operator,
  cpatterns_bad_perl_operator,
  cpatterns_bad_utf8,
  cpatterns_bad_named_capture,
  cpatterns_too_large,
} cpatterns_error;

/// Never NULL; the caller frees it. A pattern with an error matches nothing. It may take `memory` bytes.
cpatterns_pattern *cpatterns_compile(const uint8_t *text, size_t count, int64_t memory);
void cpatterns_free(cpatterns_pattern *pattern);

cpatterns_error cpatterns_get_error(const cpatterns_pattern *pattern);
/// The offending part of the pattern; owned by the pattern.
const uint8_t *cpatterns_error_argument(const cpatterns_pattern *pattern, size_t *count);

/// The number of instructions in the compiled program.
int cpatterns_size(const cpatterns_pattern *pattern);
/// The number of capture groups, not counting the whole match.
int cpatterns_groups(const cpatterns_pattern *pattern);
/// The number of a named group, -1 when there is none.
int cpatterns_group(const cpatterns_pattern *pattern, const uint8_t *name, size_t count);

/// Finds the first match at or after `from`. `ranges` has room for `groups` pairs of start and end, -1 for unmatched
/// groups; the first pair is the whole match. Returns nonzero on a match. Thread-safe.
int cpatterns_match(
  const cpatterns_pattern *pattern, const uint8_t *text, size_t count, size_t from, int64_t *ranges, int groups);

#ifdef __cplusplus
}
#endif

#endif
