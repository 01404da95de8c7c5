#include "CPatterns.h"

#include <re2/re2.h>

#include <string>
#include <vector>

struct cpatterns_pattern {
  RE2 expression;
};

static re2::StringPiece piece(const uint8_t *bytes, size_t count) {
  // Even empty input needs a non-null address, because null marks an unmatched group.
  return bytes == nullptr ? re2::StringPiece("", 0) : re2::StringPiece(reinterpret_cast<const char *>(bytes), count);
}

static RE2::Options options(int64_t memory) {
  RE2::Options options;
  options.set_log_errors(false);
  options.set_max_mem(memory);
  return options;
}

cpatterns_pattern *cpatterns_compile(const uint8_t *text, size_t count, int64_t memory) {
  return new cpatterns_pattern{RE2(piece(text, count), options(memory))};
}

void cpatterns_free(cpatterns_pattern *pattern) { delete pattern; }

cpatterns_error cpatterns_get_error(const cpatterns_pattern *pattern) {
  switch (pattern->expression.error_code()) {
    case RE2::NoError: return cpatterns_no_error;
    case RE2::ErrorInternal: return cpatterns_internal;
    case RE2::ErrorBadEscape: return cpatterns_bad_escape;
    case RE2::ErrorBadCharClass: return cpatterns_bad_character_class;
    case RE2::ErrorBadCharRange: return cpatterns_bad_character_range;
    case RE2::ErrorMissingBracket: return cpatterns_missing_bracket;
    case RE2::ErrorMissingParen: return cpatterns_missing_parenthesis;
    case RE2::ErrorUnexpectedParen: return cpatterns_unexpected_parenthesis;
    case RE2::ErrorTrailingBackslash: return cpatterns_trailing_backslash;
    case RE2::ErrorRepeatArgument: return cpatterns_repeat_argument;
    case RE2::ErrorRepeatSize: return cpatterns_repeat_size;
    case RE2::ErrorRepeatOp: return cpatterns_repeat_operator;
    case RE2::ErrorBadPerlOp: return cpatterns_bad_perl_operator;
    case RE2::ErrorBadUTF8: return cpatterns_bad_utf8;
    case RE2::ErrorBadNamedCapture: return cpatterns_bad_named_capture;
    case RE2::ErrorPatternTooLarge: return cpatterns_too_large;
  }
  return cpatterns_internal;
}

const uint8_t *cpatterns_error_argument(const cpatterns_pattern *pattern, size_t *count) {
  const std::string &argument = pattern->expression.error_arg();
  *count = argument.size();
  return reinterpret_cast<const uint8_t *>(argument.data());
}

int cpatterns_size(const cpatterns_pattern *pattern) { return pattern->expression.ProgramSize(); }

int cpatterns_groups(const cpatterns_pattern *pattern) { return pattern->expression.NumberOfCapturingGroups(); }

int cpatterns_group(const cpatterns_pattern *pattern, const uint8_t *name, size_t count) {
  const auto &names = pattern->expression.NamedCapturingGroups();
  const auto found = names.find(std::string(reinterpret_cast<const char *>(name), count));
  return found == names.end() ? -1 : found->second;
}

int cpatterns_match(
  const cpatterns_pattern *pattern, const uint8_t *text, size_t count, size_t from, int64_t *ranges, int groups) {
  std::vector<re2::StringPiece> found(static_cast<size_t>(groups));
  const re2::StringPiece whole = piece(text, count);
  if (!pattern->expression.Match(whole, from, count, RE2::UNANCHORED, found.data(), groups)) return 0;
  for (int index = 0; index < groups; index++) {
    const re2::StringPiece &part = found[static_cast<size_t>(index)];
    const bool matched = part.data() != nullptr;
    ranges[2 * index] = matched ? part.data() - whole.data() : -1;
    ranges[2 * index + 1] = matched ? part.data() - whole.data() + static_cast<int64_t>(part.size()) : -1;
  }
  return 1;
}
