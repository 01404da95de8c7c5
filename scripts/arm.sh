#!/usr/bin/env bash
# Builds nomadd for arm64 on an x86-64 machine, and runs it under qemu-aarch64 in one cluster with the x86-64 programs:
#
#   sudo scripts/arm.sh                   both, with the x86-64 programs of `make release`
#   sudo scripts/arm.sh build [OPTION]    only the build; the options go to `swift build`
#   sudo scripts/arm.sh test [OPTION]     only Tests/Clusters/forming/arm.py; the options go to pytest, as --bin does
#
# The compiler, the Arm libraries and the emulator are Debian sid's. They are unpacked in FOLDER, and nothing is
# installed. So this also shows whether sid's Swift, which is older than ours, builds nomadd. The programs are not
# optimised, and need the libraries in FOLDER: they are for this test, and not for a real host.
#
# It needs mmdebstrap and Linux 6.7. MMDEBSTRAP has further options for the former.
set -euo pipefail

cd "$(dirname "$0")/.."
# Agents that are not root must be able to read it.
folder=${FOLDER:-/var/cache/nomadd-arm}
host=$folder/amd64 target=$folder/arm64 toolchain=/usr/libexec/swift

# unpack ARCHITECTURE PACKAGE...
unpack() {
  local root=$folder/$1 options
  [ ! -d "$root" ] || return 0
  read -ra options <<<"${MMDEBSTRAP:-}"
  rm -rf "$root.new"
  mmdebstrap "${options[@]}" --variant=extract --arch="$1" --include="swiftlang swiftlang-dev g++ base-files ${*:2}" \
    sid "$root.new" </dev/null
  mv "$root.new" "$root"
}

build() {
  mkdir -p "$folder/build"
  unpack amd64 qemu-user dash coreutils
  unpack arm64 busybox-static libcrypt-dev \
    "$(awk '$1 == "build" && $2 ~ /-dev$/ { printf "%s ", $2 }' scripts/packages.txt)"
  local resources=$target$toolchain/lib/swift_static
  # Whatever -resource-dir says, the linker is given the start-up code from here.
  ln -sfn "$resources" "$target/usr/lib/swift_static"
  cat >"$folder/destination.json" <<END
{
  "version": 1, "target": "aarch64-unknown-linux-gnu", "sdk": "$target", "toolchain-bin-dir": "$toolchain/bin",
  "extra-cc-flags": [], "extra-cpp-flags": [],
  "extra-swiftc-flags": ["-sdk", "$target", "-resource-dir", "$resources", "-use-ld=lld"]
}
END
  # shellcheck disable=SC2016
  unshare --mount sh -ec '
    for each in /proc /dev "$1" "$PWD"; do mkdir -p "$0$each" && mount --rbind "$each" "$0$each"; done
    shift && exec chroot "$0" env -i -C "$PWD" PATH=/usr/bin HOME=/root "$@"' "$host" "$folder" \
    $toolchain/bin/swift-build --destination "$folder/destination.json" --scratch-path "$folder/build" \
    --static-swift-stdlib -debug-info-format none --disable-index-store --target Product "$@"
}

# Agents start further copies of their program, so the kernel must hand Arm programs to the emulator. A user namespace
# has its own table for that, which leaves the machine's alone.
run() {
  mkdir -p "$folder/lib"
  ln -sf "$target"/usr/lib/{ld-linux-aarch64.so.1,aarch64-linux-gnu} "$folder/lib"
  coproc holder { exec unshare --user sh -c 'echo && exec cat'; }
  read -r <&"${holder[0]}"
  # shellcheck disable=SC2154
  local process=$holder_PID
  for map in uid_map gid_map; do echo "0 0 65536" >"/proc/$process/$map"; done
  # shellcheck disable=SC2016
  NOMADD_ARM=$folder nsenter --target "$process" --user unshare --mount sh -ec '
    mount -t overlay -o lowerdir="$NOMADD_ARM/lib":/usr/lib arm /usr/lib
    mount -t binfmt_misc arm /proc/sys/fs/binfmt_misc
    sed -n "s|:/usr/[^:]*|:$0/usr/bin/qemu-aarch64|p" "$0/usr/share/qemu/binfmt.d/qemu-aarch64.conf" \
      >/proc/sys/fs/binfmt_misc/register
    exec pytest-3 Tests/Clusters/forming/arm.py "$@"' "$host" "$@"
}

case ${1:-both} in
build) build "${@:2}" ;;
test) run "${@:2}" ;;
both)
  build
  run -s
  ;;
*) echo "usage: $0 [build [OPTION...] | test [OPTION...]]" >&2 && exit 2 ;;
esac
