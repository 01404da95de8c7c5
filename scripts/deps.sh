#!/usr/bin/env bash
# Installs the packages of packages.txt that are missing (on Debian and its derivatives, as root or with password-less
# sudo). Elsewhere it lists what to install and fails. Arguments: purposes from the first column; the default is build.
set -euo pipefail

fail() {
  echo "nomadd: $*" >&2
  exit 1
}

is_there() {
  case $1 in
  *.h) [ -e "/usr/include/$1" ] || [ -e "/usr/local/include/$1" ] ;;
  /*) [ -e "$1" ] ;;
  *) command -v "$1" >/dev/null ;;
  esac
}

missing=()
while read -r purpose package proof; do
  [[ " ${*:-build} " == *" $purpose "* ]] || continue
  is_there "$proof" || missing+=("$package")
done <"$(dirname "$0")/packages.txt"

if [ ${#missing[@]} -gt 0 ]; then
  install=(apt-get install -y -qq --no-install-recommends "${missing[@]}")
  refresh=(apt-get update -qq)
  if ! command -v apt-get >/dev/null; then
    fail "install the equivalents of these Debian packages: ${missing[*]}"
  elif [ "$(id -u)" != 0 ]; then
    if command -v sudo >/dev/null && sudo -n true 2>/dev/null; then
      install=(sudo -n "${install[@]}")
      refresh=(sudo -n "${refresh[@]}")
    else
      fail "missing: ${missing[*]}. Install with: sudo apt-get install ${missing[*]}"
    fi
  fi
  echo "installing ${missing[*]}"
  export DEBIAN_FRONTEND=noninteractive
  "${install[@]}" >/dev/null 2>&1 || { "${refresh[@]}" && "${install[@]}" >/dev/null; } ||
    fail "cannot install ${missing[*]}; install them manually and try again"
fi

swift=${SWIFT:-swift}
command -v "$swift" >/dev/null || fail "missing: Swift 6.2 or newer. See https://www.swift.org/install."
version=$("$swift" --version 2>/dev/null | sed -n 's/.*Swift version \([0-9]*\.[0-9]*\).*/\1/p' | head -n 1)
case $version in
[0-5].* | 6.0 | 6.1 | "") fail "Swift 6.2 or newer is needed, but '$swift --version' reports '${version:-nothing}'" ;;
esac
