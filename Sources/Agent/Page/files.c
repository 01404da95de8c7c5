// Written by scripts/page-files.sh.
#include "page.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const struct page_file files[] = {
  {"index.html", (const unsigned char[]){
#embed "Files/index.html" suffix(,)
  0}},
};

const struct page_file *page_file_at(size_t position) {
  return position < sizeof files / sizeof *files ? &files[position] : NULL;
}
