#!/usr/bin/env bash
# restic 0.18.1: a restore into an existing folder damages a file that is a hard link there, and no longer one in the
# snapshot. restic gives the path a new file, but writes only the parts that differed from the old one. The rest is
# zeros, and the exit status is 0. Only `--verify` notices. A restore into an empty folder is sound.
#
# Expected: both restores equal the source. Seen:
#   into an empty folder: equal
#   over the former restore: different, and begins with 00000000
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge restic=0.18.1 >/dev/null
export PATH=$dir/env/bin:$PATH RESTIC_REPOSITORY=$dir/repository RESTIC_PASSWORD=example RESTIC_CACHE_DIR=$dir/cache
cd "$dir"
restic init --quiet

# The file is longer than the largest chunk, so some chunk stays the same when it grows.
mkdir data
head -c 20000000 /dev/urandom >data/first
ln data/first data/second
restic backup --quiet data
restic restore --quiet latest --target former >/dev/null

cp --remove-destination data/first copy
mv copy data/second
echo more >>data/second
restic backup --quiet data
restic restore --quiet latest --target empty >/dev/null
restic restore --quiet latest --target former >/dev/null

verdict() { if cmp --silent data/second "$1/data/second"; then echo equal; else echo different; fi; }
start=$(od -An -N4 -tx4 former/data/second | tr -d ' ')
echo "into an empty folder: $(verdict empty)"
echo "over the former restore: $(verdict former), and begins with $start"
[ "$(verdict empty) $(verdict former) $start" = "equal different 00000000" ]
