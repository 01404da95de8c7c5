#!/usr/bin/env bash
# Provides the optimised programs for tests. It builds them in a copy of the sources that lasts in the user's cache, so
# a fresh clone compiles only the modules that have changed since this machine's last run. Under SCRATCH (.build) it
# fills these:
#
#   dist              as `make release` does
#   cached/symbols    nomadd with its symbols, nomad-bench, nomad-fuzz and nomad-simulate
#   cached/portable   what scripts/portable.sh makes
#   cached/build.log  the output of the build, with its warnings
#
# It copies nothing into SCRATCH/optimised, from which `make packages` links. So no package comes from the cache.
set -euo pipefail
cd "$(dirname "$0")/.."

scratch=$(realpath -m "${SCRATCH:-.build}")
tree=${XDG_CACHE_HOME:-$HOME/.cache}/nomadd/release
# Package.swift reads these.
unset NOMADD_QUICK NOMADD_SUITES NOMADD_PLANTED_BUGS

# The package manager notices changes of sources and flags, but not of these.
toolchain() {
  local libraries
  "${SWIFT:-swift}" --version 2>&1
  mapfile -t libraries < <(awk '$1 == "build" && $2 ~ /-dev$/ { print $2 }' scripts/packages.txt)
  dpkg-query --show |
    grep -E "^($(printf '%s|' "${libraries[@]}")binutils|lib(c6|crypt|gmp|gcc-.*|stdc.*)-dev)[:[:space:]]"
}

scripts/deps.sh build cache
mkdir -p "$scratch"
mkdir -p "$tree" || tree=$scratch/release-tree
mkdir -p "$tree"
exec 9>"$tree.lock"
flock 9

toolchain >"$tree/toolchain.new"
cmp -s "$tree"/toolchain{,.new} || rm -rf "$tree/.build"
mv "$tree"/toolchain{.new,}
# A file keeps its time, and so counts as compiled, only if its contents are the same.
rsync -rlp --checksum --delete Makefile Package.swift CLibUV Sources Tests Tools scripts "$tree"
cd "$tree"
# A compiler does not repeat the warnings of a file that is up to date.
if [ -e build.log ]; then
  sed -nE 's/\x1b\[[0-9;]*m//g; s/:[0-9]+:[0-9]+: warning: .*//p' build.log | xargs -r -d '\n' touch --no-create
fi
# The order of functions is no input of the package manager's, so the programs are always linked again.
rm -f .build/optimised/release/{nomadd,nomad,nomad-bench,nomad-fuzz,nomad-simulate}

# One build of all programs keeps every core busy to its end; the release then only strips them.
make tools release SCRATCH=.build 2>&1 | tee build.log
rm -rf "$scratch"/{dist,cached}
cp -R .build/dist "$scratch"
install -D -t "$scratch/cached" -m 644 build.log
install -D -t "$scratch/cached/symbols" .build/optimised/release/{nomadd,nomad-bench,nomad-fuzz,nomad-simulate}
scripts/portable.sh .build/optimised "$scratch/cached/portable"
