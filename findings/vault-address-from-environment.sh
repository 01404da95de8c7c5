#!/usr/bin/env bash
# Nomad 1.11.3: a client does not take Vault's address from VAULT_ADDR, even if its configuration has none. It does take
# it from VAULT_AGENT_ADDR, even if its configuration has another.
#
# Seen:
#
#     VAULT_ADDR: 0 calls
#     VAULT_AGENT_ADDR: "GET /v1/sys/seal-status
#
# Exits with 1 if that changes. Uses ports 4646 and 8201 of 127.0.0.1.
set -euo pipefail
dir=$(mktemp -d)
agent='' listener=''
trap 'kill $agent $listener 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge nomad=1.11.3

mkdir "$dir/empty"
python3 -m http.server -b 127.0.0.1 -d "$dir/empty" 8201 >/dev/null 2>>"$dir/calls" &
listener=$!
until curl -s --noproxy '*' -o /dev/null http://127.0.0.1:8201; do sleep 0.1; done

# The client has looked for Vault by the time that it says it has started.
start_and_stop() {
  cat >"$dir/agent.hcl" <<END
advertise { http = "127.0.0.1", rpc = "127.0.0.1", serf = "127.0.0.1" }
vault { enabled = true  $2 }
client { options { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" } }
END
  env -i PATH="$PATH" "$1=http://127.0.0.1:8201" "$dir/env/bin/nomad" agent -client -bind 127.0.0.1 \
    -network-interface lo -data-dir "$dir/data" -config "$dir/agent.hcl" >"$dir/$1.log" 2>&1 &
  agent=$!
  for _ in $(seq 120); do
    ! grep -qs 'agent started' "$dir/$1.log" || break
    sleep 0.5
  done
  grep -q 'agent started' "$dir/$1.log"
  kill "$agent"
  wait "$agent" || true
}

start_and_stop VAULT_ADDR ''
calls=$(grep -c /v1/ "$dir/calls" || true)
echo "VAULT_ADDR: $calls calls"
[ "$calls" = 0 ]
start_and_stop VAULT_AGENT_ADDR 'address = "https://127.0.0.1:8200"'
call=$(grep -m1 -o '"GET /v1/[^ ]*' "$dir/calls")
echo "VAULT_AGENT_ADDR: $call"
