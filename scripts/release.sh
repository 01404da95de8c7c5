#!/usr/bin/env bash
# Prints what a release says of the version of the sources. Argument: version, date, notes or images, which are
# those of the ingress. Until the changelog dates that version, it has no notes, and its date is that of the last commit.
set -euo pipefail
cd "$(dirname "$0")/.."

version=$(sed -n 's/^  public static let own = "\(.*\)"$/\1/p' Sources/Support/Flags/ProgramVersion.swift)
heading=$(grep -m 1 "^## \[$version\] - [0-9-]*$" CHANGELOG.md) || true

case ${1:-} in
version) echo "$version" ;;
images) grep 'var defaultImage' Sources/Programs/Ingress/IngressJob.swift | grep -o '[a-z/]*:v[0-9.]*' ;;
date)
  if [ -n "$heading" ]; then
    echo "${heading##* }"
  else
    # An archive of the sources has no commits, but its files have the time of the last one.
    git log -1 --format=%cs 2>/dev/null || date -u -r CHANGELOG.md +%F
  fi
  ;;
notes)
  if [ -z "$heading" ]; then
    echo "CHANGELOG.md has no dated section for version $version" >&2
    exit 1
  fi
  awk -v heading="$heading" '/^## / { wanted = $0 == heading; next } wanted' CHANGELOG.md
  ;;
*)
  echo "usage: release.sh version|date|notes|images" >&2
  exit 1
  ;;
esac
