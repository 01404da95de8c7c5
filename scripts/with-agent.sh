#!/usr/bin/env bash
# Runs a command with a fresh development agent, in a private network namespace. Nothing outlives the command.
#
# usage: with-agent.sh NOMADD NODE_NAME COMMAND...
set -euo pipefail

if [ $$ != 1 ]; then exec unshare --map-root-user --net --pid --fork --kill-child --mount-proc "$0" "$@"; fi

TMPDIR=$(mktemp -d)
export TMPDIR
# Tasks have mounts of their own, which all go away with this one.
mount -t tmpfs tmpfs "$TMPDIR"
trap 'umount -l "$TMPDIR"; rmdir "$TMPDIR"' EXIT
ip link set lo up
"$1" -dev -node "$2" -log-level ERROR >&2 &
shift 2
for _ in $(seq 300); do
  if [[ $(busybox wget -q -Y off -O - http://127.0.0.1:4646/v1/nodes 2>/dev/null) = *raw_exec*'"ready"'* ]]; then
    "$@"
    exit
  fi
  sleep 0.1
done
echo "the agent did not become ready" >&2
exit 1
