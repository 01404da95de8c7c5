#!/usr/bin/env bash
# Under qemu-user 7.2 (Debian 12), as under 11.1.3, a program with one thread cannot enter a mount namespace. The
# emulator has a thread of its own, and Linux refuses setns to a process whose threads share their root directory.
#
# Seen, with the same program and the namespace that it is already in:
#
#     directly: entered
#     emulated: Invalid argument
#
# Exits with 1 if that changes. Needs root on Debian 12 for x86-64, and gcc. QEMU=path uses another qemu-x86_64.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
if [ -z "${QEMU:-}" ]; then
  apt-get -qq -o APT::Sandbox::User=root download qemu-user-static && dpkg -x qemu-user-static_*.deb package
  QEMU=package/usr/bin/qemu-x86_64-static
fi
gcc -D_GNU_SOURCE -x c -o enter - <<'END'
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
int main(void) { printf(setns(open("/proc/self/ns/mnt", O_RDONLY), CLONE_NEWNS) ? "%m\n" : "entered\n"); }
END
echo "directly: $(./enter)" | grep entered
echo "emulated: $("$QEMU" ./enter)" | grep "Invalid argument"
