#!/usr/bin/env bash
# Consul 1.7.3: `consul connect proxy -sidecar-for` listens at the sidecar's registered address and port, even if the
# proxy's configuration has `bind_address` and `bind_port`. Nomad registers the host's address and sets those two keys,
# so in a bridge network this proxy cannot listen. It logs that, and keeps running.
#
# Seen:
#
#     asked for 127.0.0.3:21001, listens at 127.0.0.2:21000
#
# Exits with 1 if that changes. Uses Consul's default ports on 127.0.0.1.
set -euo pipefail
dir=$(mktemp -d)
agent='' proxy=''
trap 'kill $proxy $agent 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge consul=1.7.3
consul=$dir/env/bin/consul

"$consul" agent -dev -hcl 'disable_update_check = true' >"$dir/log" 2>&1 &
agent=$!
for _ in $(seq 120); do
  ! "$consul" catalog services >/dev/null 2>&1 || break
  sleep 0.5
done

curl -fsS --noproxy '*' -X PUT http://127.0.0.1:8500/v1/agent/service/register -d '{
  "Name": "web", "Port": 9001, "Connect": {"SidecarService": {"Address": "127.0.0.2", "Port": 21000,
  "Proxy": {"Config": {"bind_address": "127.0.0.3", "bind_port": 21001}}}}}'
"$consul" connect proxy -sidecar-for web >"$dir/proxy" 2>&1 &
proxy=$!
for _ in $(seq 120); do
  ! grep -q bind_addr= "$dir/proxy" || break
  sleep 0.5
done
found=$(sed -n 's/.*bind_addr=//p' "$dir/proxy" | head -1)
echo "asked for 127.0.0.3:21001, listens at $found"
[[ $found == 127.0.0.2:21000 ]]
