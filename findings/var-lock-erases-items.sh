#!/usr/bin/env bash
# Nomad 1.11.3: `nomad var lock` on an existing variable erases its items, without a warning and with exit status 0.
#
# Expected: taking and releasing the lock leaves the items alone. Seen:
#   before: map[colour:blue]
#   after: map[]
set -euo pipefail
dir=$(mktemp -d)
agent=
finish() {
  if [ -n "$agent" ]; then kill "$agent"; wait "$agent" || true; fi
  rm -rf "$dir"
}
trap finish EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge nomad=1.11.3 >/dev/null
nomad=$dir/env/bin/nomad
export NOMAD_ADDR=http://127.0.0.1:25646 no_proxy=127.0.0.1
cat >"$dir/agent.hcl" <<'END'
disable_update_check = true
ports {
  http = 25646
  rpc  = 25647
  serf = 25648
}
client {
  cpu_total_compute = 1000
  options { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }
}
END
"$nomad" agent -dev -bind 127.0.0.1 -config "$dir/agent.hcl" >"$dir/log" 2>&1 &
agent=$!

# Waits until a command prints the given text.
await() {
  local wanted=$1 found=
  shift
  for _ in $(seq 120); do
    found=$("$@" 2>&1) || true
    [ "$found" = "$wanted" ] && return
    sleep 0.5
  done
  echo "expected '$wanted', found '$found'" >&2
  exit 1
}
await ready "$nomad" node status -t '{{range .}}{{.Status}}{{end}}'

check() {
  local found
  found=$("$nomad" var get -out go-template -template '{{.Items}}' settings 2>/dev/null)
  echo "$1: $found"
  [ "$found" = "$2" ]
}
"$nomad" var put settings colour=blue >/dev/null 2>&1
check before 'map[colour:blue]'
"$nomad" var lock settings true
check after 'map[]'
