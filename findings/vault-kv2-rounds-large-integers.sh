#!/usr/bin/env bash
# Vault 2.0.1: a JSON integer above 2^53 is accepted by both versions of the key-value engine. Version 1 returns it as it
# was written; version 2 returns another number, without a warning.
#
# Seen, for {"n": 9007199254740993}:
#
#     kv 1: "n":9007199254740993
#     kv 2: "n":9007199254740992
#
# Exits with 1 if that changes. Uses port 8231 of 127.0.0.1.
set -euo pipefail
dir=$(mktemp -d)
server=''
trap 'kill $server 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge vault=2.0.1

HOME=$dir "$dir/env/bin/vault" server -dev -dev-root-token-id root -dev-listen-address 127.0.0.1:8231 >"$dir/log" 2>&1 &
server=$!
call() {
  local path=$1
  shift
  curl -sf --noproxy '*' -H 'X-Vault-Token: root' "http://127.0.0.1:8231/v1/$path" "$@"
}
# A development server has version 2 at secret/, and refuses writes to it for a moment after its start.
for _ in $(seq 240); do
  ! call secret/data/s -d '{"data": {"n": 9007199254740993}}' >/dev/null || break
  sleep 0.5
done
call sys/mounts/first -d '{"type": "kv", "options": {"version": "1"}}'
call first/s -d '{"n": 9007199254740993}'

first=$(call first/s | grep -o '"n":[0-9]*')
second=$(call secret/data/s | grep -o '"n":[0-9]*')
printf 'kv 1: %s\nkv 2: %s\n' "$first" "$second"
[ "$first" = '"n":9007199254740993' ] && [ "$second" = '"n":9007199254740992' ]
