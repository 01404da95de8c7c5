#!/usr/bin/env bash
# Prints release metadata. Argument: version (of the sources), date (of the latest release) or notes (of that version).
set -euo pipefail
cd "$(dirname "$0")/.."

version=$(sed -n 's/^  public static let own = "\(.*\)"$/\1/p' Sources/Support/Flags/ProgramVersion.swift)
heading=$(grep -m 1 '^## \[[0-9.]*\] - ' CHANGELOG.md)

case ${1:-} in
version) echo "$version" ;;
date) echo "${heading##* }" ;;
notes)
  if [[ $heading != "## [$version] - "* ]]; then
    echo "CHANGELOG.md has no section for version $version" >&2
    exit 1
  fi
  awk -v heading="$heading" '/^## / { wanted = $0 == heading; next } wanted' CHANGELOG.md
  ;;
*)
  echo "usage: release.sh version|date|notes" >&2
  exit 1
  ;;
esac
