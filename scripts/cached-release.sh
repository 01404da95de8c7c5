#!/usr/bin/env bash
# Provides the optimised programs for tests, and compiles them only if this machine has not yet compiled the same
# sources with the same flags, toolchain and libraries. Under SCRATCH (.build) it fills these:
#
#   dist              as `make release` does
#   cached/symbols    nomadd with its symbols, nomad-bench, nomad-fuzz and nomad-simulate
#   cached/portable   what scripts/portable.sh makes
#   cached/build.log  the output of the build, with its warnings
#
# It copies nothing into SCRATCH/optimised, from which `make packages` links. So no package comes from the cache.
set -euo pipefail
cd "$(dirname "$0")/.."

scratch=${SCRATCH:-.build}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/nomadd/releases
# Each takes about half a gigabyte.
kept=3
# Package.swift reads these.
unset NOMADD_QUICK NOMADD_SUITES NOMADD_PLANTED_BUGS

checksums() { find -L "$@" -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum; }

inputs() {
  local libraries
  checksums Package.swift CLibUV Sources Tools scripts/{function-order.list,portable.sh,portable.c,check-symbols.sh}
  make --no-print-directory --dry-run tools release SCRATCH=.build | sed "s|$(pwd -P)||g"
  "${SWIFT:-swift}" --version 2>&1
  mapfile -t libraries < <(awk '$1 == "build" && $2 ~ /-dev$/ { print $2 }' scripts/packages.txt)
  dpkg-query --show |
    grep -E "^($(printf '%s|' "${libraries[@]}")binutils|lib(c6|crypt|gmp|gcc-.*|stdc.*)-dev)[:[:space:]]"
}

key() { inputs | sha256sum | cut -c 1-32; }

restore() {
  [ -d "$entry" ] && (cd "$entry" && sha256sum --check --quiet SHA256SUMS) &&
    rm -rf "$scratch"/{dist,cached} && cp -R "$entry"/{dist,cached} "$scratch" && touch "$entry"
}

# An entry gets its name when it is whole. One that was interrupted is removed like an old one.
store() {
  local draft
  mkdir -p "$cache" && draft=$(mktemp -d -p "$cache") && cp -R "$scratch"/{dist,cached} "$draft" &&
    (cd "$draft" && checksums dist cached >SHA256SUMS) && rm -rf "$entry" && mv -T "$draft" "$entry"
}

scripts/deps.sh build
mkdir -p "$scratch"
before=$(key)
entry=$cache/$before
if restore; then
  echo "The release comes from $entry."
  exit
fi

# One build of all programs keeps every core busy to its end; the release then only strips them.
make tools release 2>&1 | tee "$scratch/release.log"
rm -rf "$scratch/cached"
install -D -m 644 "$scratch/release.log" "$scratch/cached/build.log"
install -D -t "$scratch/cached/symbols" "$scratch"/optimised/release/{nomadd,nomad-bench,nomad-fuzz,nomad-simulate}
scripts/portable.sh "$scratch/optimised" "$scratch/cached/portable"

if [ "$(key)" != "$before" ]; then
  echo "The release is not kept, because sources or libraries have changed during the build."
elif store; then
  echo "The release is kept in $entry."
else
  echo "The release could not be kept in $cache."
fi
if [ -d "$cache" ]; then
  find "$cache" -mindepth 1 -maxdepth 1 -printf '%T@ %p\0' | sort -znr | tail -z -n +$((kept + 1)) |
    cut -z -d ' ' -f 2- | xargs -0 rm -rf
fi
