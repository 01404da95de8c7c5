#!/usr/bin/env bash
# Relinks the release build in scratch directory $1 into directory $2, with the C libraries of packages.txt linked
# statically. Only glibc stays dynamic: name lookups load the plug-ins of the machine's own glibc, and a program with a
# static glibc cannot do that safely.
set -euo pipefail

scratch=$(realpath "$1")
target=$2
libraries=/usr/lib/$(uname -m)-linux-gnu

# The linker takes the first match, so a directory of nothing but archives wins over the shared libraries.
archives=$(mktemp -d)
trap 'rm -rf "$archives"' EXIT
for name in lmdb ssl crypto http_parser z mpfr gmp re2 yaml crypt; do ln -s "$libraries/lib$name.a" "$archives"; done
ln -s "$libraries/libuv_a.a" "$archives/libuv.a"
ln -s "$(clang -print-file-name=libstdc++.a)" "$archives"
# The only function of glibc 2.36 that is called, by libstdc++'s random_device. Without it, glibc 2.35 is enough.
clang -O2 -c -o "$archives/random.o" -x c - <<'END'
#include <unistd.h>
unsigned arc4random(void) {
  unsigned number;
  if (getentropy(&number, sizeof number)) __builtin_trap();
  return number;
}
END

mkdir -p "$target"
# This one is always linked statically.
strip -o "$target/nomadd-entrypoint" "$scratch/release/nomadd-entrypoint"
for program in nomadd nomad nomad-bench; do
  # The link command of the Swift package manager, from the build plan it leaves behind.
  mapfile -t command < <(
    sed -n "/^  \"C\.$program-[^-]*-unknown-linux-gnu-release\.exe\":/,/^$/s/^    args: \[\"\(.*\)\"\]$/\1/p" \
      "$scratch/release.yaml" | sed 's/","/\n/g'
  )
  "${command[0]}" -L "$archives" "${command[@]:1}" -Xclang-linker -static-libgcc "$archives/random.o" \
    -Xlinker -lssl -Xlinker -lcrypto -Xlinker -lstdc++ -o "$target/$program"
  strip "$target/$program"
  if readelf -d "$target/$program" | grep NEEDED | grep -vE '\[(ld-linux.*|lib(c|m|resolv))\.so\.[0-9]+\]'; then
    echo "$program needs these shared libraries, which other distributions may not have" >&2
    exit 1
  fi
done
