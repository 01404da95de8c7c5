#!/bin/sh
# Installs or upgrades nomadd from a signed release, and goes on to set up the host if it has arguments:
#
#   sh install.sh
#   sh install.sh init --bootstrap-expect 3
#   sh install.sh join TOKEN
#   sh install.sh cli [FOLDER]    # only the command nomad, by default into ~/.local/bin
#
# NOMADD_SOURCE  A URL or a folder with the files of a release. Default: where this script was published.
# NOMADD_FORMAT  deb, rpm or archive. Default: what the host's package manager takes, or else the archive.
set -eu

# scripts/sign.sh fills these in when it makes a release.
published_at=''
public_key=''

refuse() {
  echo "nomadd: $*" >&2
  exit 1
}

has() { command -v "$1" >/dev/null; }

is_older() { [ "$1" != "$2" ] && [ "$(printf '%s\n' "$1" "$2" | sort -V | head -n 1)" = "$1" ]; }

# Shows the output of a command only if it fails. Standard input may hold a join token, so the command gets none.
quietly() {
  "$@" </dev/null >"$work/log" 2>&1 && return
  cat "$work/log" >&2
  refuse "the installation is incomplete, because $1 has failed as shown above."
}

examine_system() {
  machine=$(uname -m)
  case $(uname -s)-$machine in
  Linux-x86_64) architecture=amd64 ;;
  Linux-aarch64) architecture=arm64 ;;
  *) refuse "there is no release for $(uname -s) on $machine, only for Linux on x86_64 and aarch64." ;;
  esac
  glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || glibc=
  if [ -z "$glibc" ] || is_older "${glibc#glibc }" 2.34; then
    refuse "this host has ${glibc:-no glibc}, and nomadd needs glibc 2.34, as in RHEL 9, Ubuntu 22.04 or Debian 12."
  fi
  has openssl || refuse "install openssl, which checks the signature, and run this script again."
}

examine_host() {
  [ "$(id -u)" = 0 ] || refuse "only root can install nomadd; run this script with sudo."
  has systemd-sysusers || refuse "this host has no systemd; unpack the archive and run its programs by other means."
  for folder in /usr/bin /usr/local/bin; do
    if [ -e $folder/nomad ] && [ ! -e $folder/nomadd ]; then
      refuse "$folder/nomad, probably HashiCorp's, has the name of nomadd's CLI; remove its package or rename it first."
    fi
  done

  # Programs in /usr/local would hide those of a package.
  if [ -e /usr/local/bin/nomadd ]; then
    format=archive
  elif has apt-get; then
    format=deb
  elif has dnf; then
    format=rpm
  else
    format=archive
  fi
  format=${NOMADD_FORMAT:-$format}
  case $format in
  deb) pattern="nomadd_\([0-9.]*\)_$architecture\.deb" bin=/usr/bin ;;
  rpm) pattern="nomadd-\([0-9.]*\)-1\.$machine\.rpm" bin=/usr/bin ;;
  archive) pattern="nomadd-\([0-9.]*\)-linux-$architecture\.tar\.gz" bin=/usr/local/bin ;;
  *) refuse "NOMADD_FORMAT must be deb, rpm or archive." ;;
  esac
  installed=
  if [ -x $bin/nomadd ]; then installed=$($bin/nomadd -version | sed -n '1s/^nomadd \([0-9.]*\).*/\1/p'); fi
}

fetch() {
  case $origin in
  *://*) reason=$(curl --fail --silent --show-error --location --retry 3 --output "$work/$1" "$origin/$1" 2>&1) ;;
  *) reason=$(cp "$origin/$1" "$work/$1" 2>&1) ;;
  esac || refuse "cannot get $origin/$1 ($(echo "$reason" | tail -n 1))."
}

# The signature covers the checksums, and these name the version and cover the package.
fetch_package() {
  fetch SHA256SUMS
  fetch SHA256SUMS.sig
  echo "$public_key" >"$work/key.pem"
  openssl dgst -sha256 -verify "$work/key.pem" -signature "$work/SHA256SUMS.sig" "$work/SHA256SUMS" >/dev/null 2>&1 ||
    refuse "$origin/SHA256SUMS is not signed with this script's key, so nothing was installed."
  sed -n "s/^\([0-9a-f]*\)  \($pattern\)$/\1 \2 \3/p" "$work/SHA256SUMS" >"$work/entry"
  read -r checksum file version <"$work/entry" || refuse "the release in $origin has no $format for $machine."
  if [ -n "$installed" ] && is_older "$version" "$installed"; then
    refuse "$origin has nomadd $version, which is older than the installed $installed."
  fi
  fetch "$file"
  [ "$(sha256sum <"$work/$file")" = "$checksum  -" ] ||
    refuse "$origin/$file does not have its signed checksum, so nothing was installed."
}

# DPkg::Lock::Timeout does not cover the lock of the package lists, which apt's own timers take at a first boot.
update_lists() {
  tries=60
  until LC_ALL=C apt-get update "$@" </dev/null >"$work/log" 2>&1; do
    tries=$((tries - 1))
    if [ $tries = 0 ] || ! grep -q 'Could not get lock' "$work/log"; then return 0; fi
    [ $tries != 59 ] || echo "nomadd: waiting for another apt, which has locked the package lists."
    sleep 5
  done
}

name_missing_packages() {
  missing=
  lists=$(apt-cache dumpavail 2>/dev/null | head -n 1)
  for name in $(dpkg-deb --field "$work/$file" Recommends | sed 's/([^)]*)//g; s/,/ /g'); do
    dpkg-query --status "$name" 2>/dev/null | grep -q '^Status: .* installed$' && continue
    # Some of them exist only in later releases of a distribution.
    if [ -z "$lists" ] || apt-cache show "$name" >/dev/null 2>&1; then missing="$missing $name"; fi
  done
  [ -n "$missing" ] || return 0
  echo "nomadd: apt could not get these packages, which networks, volumes and backups need:$missing" >&2
  echo "nomadd: run 'apt-get update', install them, and restart the agent." >&2
}

install_deb() {
  export DEBIAN_FRONTEND=noninteractive
  # A new host has no package lists, and often upgrades itself in the background. A host that reaches no mirror does
  # without the recommended packages.
  set -- --yes --no-remove -o DPkg::Lock::Timeout=300 -o Acquire::Retries=0
  [ -n "$installed" ] || update_lists "$@"
  apt-get install "$@" --download-only "$work/$file" </dev/null >/dev/null 2>&1 || set -- "$@" --no-install-recommends
  quietly apt-get install "$@" "$work/$file"
  [ -n "$installed" ] || name_missing_packages
}

install_rpm() {
  # The signature is on the checksums, not in the package.
  quietly dnf install --assumeyes --setopt=localpkg_gpgcheck=0 '--setopt=*.skip_if_unavailable=1' "$work/$file"
}

install_archive() {
  quietly tar -xzf "$work/$file" -C "$work"
  tree=$work/${file%.tar.gz}
  # New files get the SELinux labels of their directories, and running programs keep the old files.
  quietly cp -R --remove-destination "$tree/bin" "$tree/lib" "$tree/share" /usr/local/
  quietly /usr/local/lib/nomadd/package-hook installed
}

install_cli() {
  format=cli pattern="nomad-cli-\([0-9.]*\)-linux-$architecture\.tar\.gz" installed=
  [ ! -e "$1/nomadd" ] || refuse "$1 has all of nomadd; upgrade it by running this script without arguments."
  if [ -e "$1/nomad" ]; then
    installed=$("$1/nomad" -version | sed -n '1s/^nomadd \([0-9.]*\).*/\1/p')
    [ -n "$installed" ] || refuse "$1/nomad is another program, probably HashiCorp's; name another folder after cli."
  fi
  fetch_package
  quietly tar -xzf "$work/$file" -C "$work"
  quietly install -D "$work/${file%.tar.gz}/nomad" "$1/nomad.new"
  quietly mv "$1/nomad.new" "$1/nomad"
  echo "nomadd: the signature is good; $1/nomad is now version $version."
  [ "$(command -v nomad)" = "$1/nomad" ] || echo "nomadd: put $1 at the front of your PATH."
}

is_running() { systemctl is-active --quiet nomadd.service 2>/dev/null; }

main() {
  [ -n "$public_key" ] || refuse "this copy of install.sh has no key; use the one that comes with a release."
  case ${1:-init} in
  init | join | cli) ;;
  *) refuse "usage: install.sh [init OPTION... | join TOKEN OPTION... | cli [FOLDER]]" ;;
  esac
  origin=${NOMADD_SOURCE:-$published_at}
  PATH=$PATH:/usr/sbin:/sbin
  umask 022
  examine_system
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  if [ "${1:-}" = cli ]; then
    install_cli "${2:-$HOME/.local/bin}"
    return
  fi
  examine_host
  fetch_package

  was_running=
  if is_running; then was_running=yes; fi
  echo "nomadd: the signature is good; installing $file"
  "install_$format"
  # dnf only warns when the package cannot restart the agent.
  if [ -n "$was_running" ] && ! is_running; then
    refuse "version $version is installed, but its agent has not started; 'journalctl -u nomadd' says why."
  fi

  if [ $# -gt 0 ]; then
    $bin/nomadd "$@"
  elif [ -z "$(ls /etc/nomadd.d)" ]; then
    echo "nomadd: run '$bin/nomadd init' on the first server; it says what to run on the other hosts."
  elif [ -z "$installed" ]; then
    quietly systemctl enable nomadd.service
    if [ -d /run/systemd/system ]; then quietly systemctl start nomadd.service; fi
    echo "nomadd: the service uses the configuration that was in /etc/nomadd.d."
  fi
}

# Nothing happens before the whole script has arrived.
main "$@"
