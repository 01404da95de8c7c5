#!/usr/bin/env bash
# Packs the tree $1, which `make install` has written, as the archive $2. Its top directory is named like the archive.
set -euo pipefail

tree=$(realpath "$1")
archive=$(realpath "$2")
sources=$(realpath "$(dirname "$0")/..")
name=$(basename "$archive" .tar.gz)
date=$("$sources/scripts/release.sh" date)

install -m 644 "$sources/deploy/ARCHIVE.md" "$tree/README.md"
install -m 644 "$sources/LICENSE" "$tree"
mkdir "$tree/licenses"
for library in libuv1 liblmdb libssl libhttp-parser zlib1g libmpfr libgmp libre2 libyaml libcrypt libstdc++-12 \
  libc6; do
  cp -L "/usr/share/doc/$library-dev/copyright" "$tree/licenses/$library"
done
tar --create --sort=name --owner=0 --group=0 --numeric-owner --mtime="$date UTC" --transform="s|^\.|$name|" \
  --directory="$tree" . | gzip -9n >"$archive"
