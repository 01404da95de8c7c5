#!/bin/sh
# Prints the path of a program from conda-forge, which it installs into the user's cache the first time:
#
#   scripts/peer.sh consul 1.7.3
#   scripts/peer.sh postgresql 18.6 postgres     if the program is not named like its package
#
# Without micromamba it says so and exits with 77, which .ci/run counts as skipped.
set -eu

cache=${XDG_CACHE_HOME:-$HOME/.cache}/nomadd
prefix=$cache/$1-$2
program=$prefix/bin/${3:-$1}
mkdir -p "$cache"
# Gates run side by side, and several need the same program.
exec 9>"$prefix.lock"
flock 9
if [ ! -x "$program" ]; then
  if ! command -v micromamba >/dev/null; then
    echo "Skipped: $1 $2 comes from conda-forge, and there is no micromamba to install it." >&2
    exit 77
  fi
  micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "$1=$2" >&2
fi
echo "$program"
