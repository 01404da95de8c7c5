#!/usr/bin/env bash
# Consul 1.7.3: an agent registers a service whose ID has `//`, but its own command cannot deregister that service. One
# slash is fine. Nomad's IDs of services contain the names of groups, which may have slashes.
#
# Seen:
#
#     a/b: removed
#     a//b: still listed
#
# Exits with 1 if that changes. Uses Consul's default ports on 127.0.0.1.
set -euo pipefail
dir=$(mktemp -d)
agent=''
trap 'kill $agent 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge consul=1.7.3
consul=$dir/env/bin/consul

"$consul" agent -dev -hcl 'disable_update_check = true' >"$dir/log" 2>&1 &
agent=$!
for _ in $(seq 120); do
  ! "$consul" catalog services >/dev/null 2>&1 || break
  sleep 0.5
done

try() {
  "$consul" services register -name web -id "$1" >/dev/null
  "$consul" services deregister -id "$1" >/dev/null 2>&1 || true
  listed=$(curl -fsS --noproxy '*' http://127.0.0.1:8500/v1/agent/services)
  outcome=removed
  [[ $listed != *"\"$1\""* ]] || outcome='still listed'
  echo "$1: $outcome"
  [[ $outcome == "$2" ]]
}
try a/b removed
try a//b 'still listed'
