#include "CLogSearch.h"

#include <endian.h>
#include <re2/re2.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <memory>
#include <string>

// It fits the processor's cache, and bounds the time between two looks at the clock.
static const int64_t block_bytes = 256 << 10;

struct clogsearch {
  // Null if the pattern is the plain text `word`.
  std::unique_ptr<RE2> expression;
  std::string word;
  // The index of a byte of `word` that is rare in this block, or -1.
  int rare;
  char block[block_bytes];
  // The lines of `block` as they are shown, if that differs.
  char shown[block_bytes + 1];
};

clogsearch *clogsearch_open(const char *pattern, bool ignores_case) {
  std::unique_ptr<clogsearch> search(new clogsearch);
  if (*pattern == 0 || (!ignores_case && strpbrk(pattern, "\\.+*?()|[]{}^$\n") == nullptr)) {
    search->word = pattern;
    return search.release();
  }
  RE2::Options options;
  options.set_log_errors(false);
  options.set_case_sensitive(!ignores_case);
  options.set_never_capture(true);
  // With these two, a whole block matches wherever one of its lines would.
  options.set_never_nl(true);
  search->expression.reset(new RE2(std::string("(?m)") + pattern, options));
  return search->expression->ok() ? search.release() : nullptr;
}

void clogsearch_close(clogsearch *search) { delete search; }

// MARK: Times

namespace {
struct entry {
  int64_t offset, time;
};

// A task may have written this file, so the work is bounded whatever it holds.
struct timetable {
  const int file;
  int64_t count = 0;
  // The entries that were read last. Matches come in the order of the file, so most are found here.
  static const int page_entries = 128;
  entry page[page_entries];
  int page_count = 0;

  explicit timetable(int file) : file(file) {
    struct stat status;
    if (file >= 0 && fstat(file, &status) == 0) count = status.st_size / int64_t(sizeof(entry));
  }

  int read(int64_t index, entry *entries, int wanted) const {
    const ssize_t bytes = pread(file, entries, size_t(wanted) * sizeof(entry), index * int64_t(sizeof(entry)));
    const int found = bytes < 0 ? 0 : int(size_t(bytes) / sizeof(entry));
    for (entry *each = entries; each < entries + found; each++) {
      each->offset = std::max<int64_t>(0, int64_t(be64toh(uint64_t(each->offset))));
      each->time = std::max<int64_t>(0, int64_t(be64toh(uint64_t(each->time)))) / 1000;
      if (each->time == 0 && each > entries) each->time = each[-1].time;
    }
    return found;
  }

  // The entry before is read too, because it stands in for an unknown time.
  entry at(int64_t index) const {
    entry pair[2] = {};
    return read(std::max<int64_t>(0, index - 1), pair, 2) == 2 && index > 0 ? pair[1] : pair[0];
  }

  // The index of the first entry whose `field` exceeds `value`.
  int64_t after(int64_t entry::*field, int64_t value) const {
    if (count == 0 || at(0).*field > value) return 0;
    if (at(count - 1).*field <= value) return count;
    int64_t low = 0, high = count - 1;
    while (high - low > 1) {
      const int64_t middle = low + (high - low) / 2;
      (at(middle).*field > value ? high : low) = middle;
    }
    return high;
  }

  int64_t time_at(int64_t offset) {
    if (count == 0) return 0;
    if (page_count == 0 || (page_count == page_entries && offset >= page[page_count - 1].offset)) {
      page_count = read(std::max<int64_t>(0, after(&entry::offset, offset) - 2), page, page_entries);
    }
    int index = 0;
    while (index + 1 < page_count && page[index + 1].offset <= offset) index++;
    return page_count == 0 ? 0 : page[index].time;
  }
};
}  // namespace

int64_t clogsearch_time_at(int times, int64_t offset) {
  const timetable table(times);
  return table.count == 0 ? 0 : table.at(std::max<int64_t>(0, table.after(&entry::offset, offset) - 1)).time;
}

int64_t clogsearch_offset_at(int times, int64_t time) {
  const timetable table(times);
  const int64_t index = table.after(&entry::time, std::max<int64_t>(0, time) - 1);
  return index == table.count ? INT64_MAX : index == 0 ? 0 : table.at(index).offset;
}

bool clogsearch_has_times(int times) {
  const timetable table(times);
  entry last;
  return table.count > 0 && table.read(table.count - 1, &last, 1) == 1 && last.time != 0;
}

// MARK: Lines

static const char *first_newline(const char *from, const char *end) {
  return static_cast<const char *>(memchr(from, '\n', size_t(end - from)));
}

static const char *last_newline(const char *from, const char *end) {
  return static_cast<const char *>(memrchr(from, '\n', size_t(end - from)));
}

// Going from one rare byte to the next is several times as fast as `memmem`. A sample of the block tells which is rare.
static int rare_byte(const std::string &word, const char *begin, const char *end) {
  const int sample_bytes = int(std::min<ptrdiff_t>(1024, end - begin));
  int counts[256] = {};
  for (int index = 0; index < sample_bytes; index++) counts[uint8_t(begin[index])]++;
  int rare = -1, least = sample_bytes / (8 * int(word.size()) + 1) + 1;
  for (size_t index = 0; index < word.size(); index++) {
    if (counts[uint8_t(word[index])] >= least) continue;
    least = counts[uint8_t(word[index])];
    rare = int(index);
  }
  return rare;
}

static const char *find_word(const clogsearch *search, const char *from, const char *end) {
  const char *const word = search->word.data();
  const ptrdiff_t size = ptrdiff_t(search->word.size()), rare = search->rare;
  if (rare < 0) return static_cast<const char *>(memmem(from, size_t(end - from), word, size_t(size)));
  for (; end - from >= size; from++) {
    const void *hit = memchr(from + rare, word[rare], size_t(end - from - size + 1));
    if (hit == nullptr) break;
    from = static_cast<const char *>(hit) - rare;
    if (memcmp(from, word, size_t(size)) == 0) return from;
  }
  return nullptr;
}

// Where the escape sequence ends whose ESC is just before `at`. No sequence reaches beyond its line.
static const char *after_escape(const char *at, const char *end) {
  const auto skip = [&](char low, char high) {
    while (at < end && *at >= low && *at <= high) at++;
  };
  if (at < end && *at == ']') {
    // A title or a link. It ends with BEL, or with the next sequence.
    while (at < end && *at != '\a' && *at != '\x1b' && *at != '\n') at++;
    return at < end && *at == '\a' ? at + 1 : at;
  }
  const bool has_parameters = at < end && *at == '[';
  at += has_parameters;
  skip(' ', has_parameters ? '?' : '/');
  return at < end && *at >= '0' && *at <= '~' ? at + 1 : at;
}

// Copies lines without their escape sequences and carriage returns, and ends the last. Returns the end of the copy.
static const char *copy_as_shown(const char *from, const char *end, char *to) {
  while (from < end) {
    const char byte = *from++;
    if (byte == '\x1b') {
      from = after_escape(from, end);
    } else if (byte != '\r') {
      *to++ = byte;
    }
  }
  if (end[-1] != '\n') *to++ = '\n';
  return to;
}

// A place in the first matching line of `from ..< end`, which holds whole lines; null if none matches.
static const char *find(const clogsearch *search, const char *from, const char *end) {
  if (!search->expression) return find_word(search, from, end);
  // No empty line follows the last newline.
  const re2::StringPiece text(from, size_t(end - from) - (end[-1] == '\n'));
  re2::StringPiece match;
  return search->expression->Match(text, 0, text.size(), RE2::UNANCHORED, &match, 1) ? match.data() : nullptr;
}

int clogsearch_scan(
  clogsearch *search, int log, int times, int64_t *low, int64_t *high, bool is_backward, clogsearch_line *lines,
  int lines_max) {
  const int64_t wanted = std::min(block_bytes, *high - *low);
  const int64_t base = is_backward ? *high - wanted : *low;
  const char *const block = search->block;
  const ssize_t count = pread(log, search->block, size_t(wanted), base);
  if (count < 0) return -1;
  // The file has been truncated meanwhile.
  if (count < wanted) *high = base + count;
  if (count == 0) return 0;
  const char *begin = block, *end = block + count;
  if (base > *low) {
    if (const char *newline = first_newline(begin, end - 1)) begin = newline + 1;
  } else if (base + count < *high) {
    if (const char *newline = last_newline(begin, end)) end = newline + 1;
  }
  // The pattern is for the text as it is shown. Most blocks have nothing else, and are searched where they are.
  const bool is_copied = (search->expression || !search->word.empty()) &&
    (memchr(begin, '\x1b', size_t(end - begin)) || memchr(begin, '\r', size_t(end - begin)));
  const char *shown = is_copied ? search->shown : begin;
  const char *const shown_end = is_copied ? copy_as_shown(begin, end, search->shown) : end;
  search->rare = rare_byte(search->word, shown, shown_end);
  int found = 0;
  const char *rest = begin;
  while (rest < end && (is_backward || found < lines_max)) {
    const char *match = find(search, is_copied ? shown : rest, shown_end);
    if (match == nullptr) {
      rest = end;
      break;
    }
    if (is_copied) {
      // The copy has the same lines, so both go on by the same number of them.
      while ((shown = first_newline(shown, shown_end) + 1) <= match) rest = first_newline(rest, end) + 1;
      match = rest;
    }
    const char *before = last_newline(rest, match), *after = first_newline(match, end);
    const char *start = before ? before + 1 : rest;
    rest = after ? after + 1 : end;
    size_t length = size_t((after ? after : end) - start);
    if (length > 0 && start[length - 1] == '\r') length--;
    // Going backward, later matches take the places of the earliest.
    lines[found++ % lines_max] = {
      base + (start - block), base + (rest - block), 0, reinterpret_cast<const uint8_t *>(start), length};
  }
  if (found > lines_max) std::rotate(lines, lines + found % lines_max, lines + lines_max);
  if (is_backward) {
    *high = found > lines_max ? lines[0].start : base + (begin - block);
  } else {
    *low = base + (rest - block);
  }
  found = std::min(found, lines_max);
  timetable table(found > 0 ? times : -1);
  for (int index = 0; index < found; index++) lines[index].time = table.time_at(lines[index].start);
  return found;
}

int64_t clogsearch_line_start(clogsearch *search, int log, int64_t offset) {
  if (offset <= 0) return 0;
  // Most writes begin a line, so little is read at first.
  for (const int64_t wanted : {int64_t(512), block_bytes}) {
    const ssize_t count = pread(log, search->block, size_t(wanted), offset - 1);
    if (count <= 0) break;
    if (const char *newline = first_newline(search->block, search->block + count)) {
      return offset + (newline - search->block);
    }
    if (count < wanted) return offset - 1 + count;
  }
  return offset;
}
