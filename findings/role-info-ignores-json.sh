#!/usr/bin/env bash
# Nomad 1.11.3: `nomad acl role info` lists -json and -t in its help, accepts them, and prints its usual table.
# `nomad acl role list` honours -json.
#
# Seen:
#
#     $ nomad acl role info -json -by-name r
#     ID           = 3dd14bfb-39b2-5cbf-55b5-83d71fcf9177
#     Name         = r
#     ...
#
# Exits with 1 if that changes. Uses ports 4646 to 4648 of 127.0.0.1.
set -euo pipefail
dir=$(mktemp -d)
agent=
trap '[ -z "$agent" ] || { kill "$agent"; wait "$agent" || true; }; rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge nomad=1.11.3
export PATH=$dir/env/bin:$PATH NOMAD_ADDR=http://127.0.0.1:4646

echo 'advertise { http = "127.0.0.1", rpc = "127.0.0.1", serf = "127.0.0.1" }' >"$dir/agent.hcl"
nomad agent -server -bootstrap-expect 1 -acl-enabled -bind 127.0.0.1 -data-dir "$dir/data" -config "$dir/agent.hcl" \
  >"$dir/log" 2>&1 &
agent=$!
for _ in $(seq 60); do
  NOMAD_TOKEN=$(nomad acl bootstrap -t '{{.SecretID}}' 2>/dev/null) && break
  sleep 0.5
done
export NOMAD_TOKEN
echo 'node { policy = "read" }' | nomad acl policy apply p - >/dev/null
nomad acl role create -name r -policy p >/dev/null

[[ $(nomad acl role list -json) == "["* ]]
for option in -json '-t={{.Name}}'; do
  answer=$(nomad acl role info "$option" -by-name r)
  echo "$answer"
  grep -q '^Name  *= r$' <<<"$answer"
done
