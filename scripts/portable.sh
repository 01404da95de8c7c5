#!/usr/bin/env bash
# Relinks the release build in scratch directory $1 into directory $2, with the C libraries of packages.txt linked
# statically, and lists them in $2/libraries.txt and $2/licenses. Only glibc stays dynamic: name lookups load the
# plug-ins of the machine's own glibc, and a program with a static glibc cannot do that safely.
set -euo pipefail

scratch=$(realpath "$1")
target=$2
scripts=$(dirname "$0")

# The linker takes the first match, so a directory of nothing but archives wins over the shared libraries.
archives=$(mktemp -d)
trap 'rm -rf "$archives"' EXIT
locate() { realpath -e "$(clang -print-file-name="lib$1.a")"; }
for name in lmdb sqlite3 ssl crypto http_parser z mpfr gmp re2 yaml nghttp2 crypt stdc++; do
  ln -s "$(locate $name)" "$archives"
done
ln -s "$(locate uv_a)" "$archives/libuv.a"
clang -O2 -fPIC -Wall -Wextra -Werror -c -o "$archives/portable.o" "$scripts/portable.c"

mkdir -p "$target/licenses"
# This one is always linked statically.
strip -o "$target/nomadd-entrypoint" "$scratch/release/nomadd-entrypoint"
for program in nomadd nomad nomad-bench; do
  # The link command of the Swift package manager, from the build plan it leaves behind.
  mapfile -t command < <(
    sed -n "/^  \"C\.$program-[^-]*-unknown-linux-gnu-release\.exe\":/,/^$/s/^    args: \[\"\(.*\)\"\]$/\1/p" \
      "$scratch/release.yaml" | sed 's/","/\n/g'
  )
  "${command[0]}" -L "$archives" "${command[@]:1}" -Xclang-linker -static-libgcc "$archives/portable.o" \
    -Xlinker -lssl -Xlinker -lcrypto -Xlinker -lstdc++ -Xlinker --strip-all -o "$target/$program"
done
"$scripts/check-symbols.sh" 2.34 "$target"/nomad*

# Debian's names of sources and versions are those of its security tracker. glibc is inside nomadd-entrypoint.
{
  cp "$(dirname "$(realpath "${command[0]}")")/../share/swift/LICENSE.txt" "$target/licenses/swift"
  "${command[0]}" -version 2>&1 | sed -n 's/.*Swift version \([0-9.]*\).*/swift \1/p'
  for archive in "$archives"/*.a "$(locate c)"; do
    package=$(dpkg-query --search "$(realpath "$archive")" | cut -d : -f 1)
    cp -L "/usr/share/doc/$package/copyright" "$target/licenses/${package%-dev}"
    dpkg-query --show --showformat '${source:Package} ${source:Version}\n' "$package"
  done
} | sort -u >"$target/libraries.txt"
