#!/bin/sh
# Prints the path of a program from conda-forge, which it installs into the user's cache the first time:
#
#   scripts/peer.sh consul 1.7.3
#   scripts/peer.sh postgresql 18.6 postgres     if the program is not named like its package
#   scripts/peer.sh prometheus debian promtool   Debian's package, unpacked, because installing it would start a service
#   scripts/peer.sh firewalld bookworm           a directory with that release's package and all that it lacks here
#   scripts/peer.sh restic forky rsync           the same for several packages
#   scripts/peer.sh lego 4.35 lego forky         that release's package, unpacked, while it has this minor version
#   scripts/peer.sh current-host 1               the directory of scripts/current-host.sh; a new number makes it anew
#   scripts/peer.sh moto 5.2.7 moto_server pypi flask   from PyPI, with the further packages that follow
#
# If it has no way to install the program, it says so and exits with 77, which skips the test.
set -eu

lacks() {
  echo "$1" >&2
  exit 77
}

# Enters a scratch folder, in which `get` is an apt-get for the release $1.
use_release() {
  mkdir -p "$prefix/apt/partial" && cd "$prefix/apt"
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $1 main" >../list
}

get() {
  apt-get -qq -o Dir::Etc::SourceList="$prefix/list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$PWD" \
    -o Dir::Cache="$PWD" -o Debug::NoLocking=1 -o APT::Sandbox::User=root -o Acquire::Languages=none "$@" >&2
}

cache=${XDG_CACHE_HOME:-$HOME/.cache}/nomadd
prefix=$cache/$1-$2
program=$prefix/bin/${3:-$1}
if [ "$2" = debian ] || [ "${4:-}" = forky ]; then program=$prefix/usr/bin/${3:-$1}; fi
case $1-$2 in *-bookworm | *-trixie | *-forky | current-host-*) program=$prefix/root ;; esac
mkdir -p "$cache"
# Tests run side by side, and several need the same program.
exec 9>"$prefix.lock"
flock 9
if [ -x "$program" ]; then
  :
elif [ "$1" = current-host ]; then
  command -v mmdebstrap >/dev/null || lacks "A current host needs mmdebstrap, which \`scripts/deps.sh checks\` installs."
  mkdir -p "$prefix" && "$(dirname "$0")/current-host.sh" "$program" >&2
elif [ "$2" = debian ]; then
  mkdir -p "$prefix" && cd "$prefix"
  apt-get download --quiet "$1" >&2 || lacks "Debian's package $1 cannot be downloaded."
  dpkg -x "$1"_*.deb . && rm "$1"_*.deb
elif [ "${4:-}" = forky ]; then
  use_release forky
  { get update && get download "$1=$2.*"; } || lacks "Debian's $4 does not have $1 $2."
  dpkg -x "$1"_*.deb .. && rm -r "$PWD"
elif [ "$program" = "$prefix/root" ]; then
  use_release "$2"
  package=$1
  shift 2
  { get update && get install --download-only --reinstall --no-install-recommends "$package" "$@"; } ||
    lacks "Debian's package $package cannot be downloaded."
  for package in archives/*.deb; do dpkg -x "$package" root; done
  if [ -d root/lib ]; then cp -al root/lib root/usr && rm -r root/lib; fi
  mv root .. && rm -r "$PWD"
elif [ "${4:-}" = pypi ]; then
  wanted=$1==$2
  shift 4
  python3 -m venv "$prefix" >&2 || lacks "$wanted comes from PyPI, and needs python3-venv."
  "$prefix/bin/pip" install --quiet --no-compile "$wanted" "$@" >&2
else
  command -v micromamba >/dev/null || lacks "$1 $2 comes from conda-forge, and there is no micromamba to install it."
  micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "$1=$2" >&2
fi
echo "$program"
