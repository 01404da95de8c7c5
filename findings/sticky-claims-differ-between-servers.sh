#!/usr/bin/env bash
# Nomad 1.11.3: every server draws its own ID for the claim of a sticky host volume, so `nomad volume claim delete`
# deletes it on the leader only, and the schedulers of the others go on obeying it. Snapshots do not hold claims at all.
#
# Seen, with two servers:
#
#     IDs of the one claim: two different ones
#     claims after the deletion: leader 0, follower 1
#     the snapshot has the volume, but no claim
#
# Exits with 1 if that changes. Uses ports 4646 to 4648 of 127.0.0.1 and 127.0.0.2.
set -euo pipefail
dir=$(mktemp -d)
agents=()
trap 'kill "${agents[@]}"; wait; rm -rf "$dir" 2>/dev/null || true' EXIT
command -v nomad >/dev/null || micromamba create -y -q -p "$dir/env" -c conda-forge nomad=1.11.3
export PATH=$dir/env/bin:$PATH NOMAD_ADDR=http://127.0.0.1:4646

start() {
  local address=127.0.0.$1
  shift
  cat >"$dir/$address.hcl" <<END
advertise { http = "$address", rpc = "$address", serf = "$address" }
client { options { "driver.raw_exec.enable" = "1", "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" } }
END
  nomad agent -server -node "$address" -bind "$address" -data-dir "$dir/$address" -config "$dir/$address.hcl" "$@" \
    >"$dir/$address.log" 2>&1 &
  agents+=($!)
}
await() {
  for _ in $(seq 120); do
    "$@" >/dev/null 2>&1 && return
    sleep 0.5
  done
  return 1
}
claims() { curl -fs "http://127.0.0.$1:4646/v1/volumes/claims?stale" | { grep -o '"ID":"[^"]*' || true; } | cut -c7-; }
has_claim() { [ -n "$(claims "$1")" ]; }
is_ready() { nomad node status | grep -q ready; }

start 1 -bootstrap-expect 1 -client -network-interface lo
start 2 -retry-join 127.0.0.1 -retry-interval 1s
await is_ready
printf 'type = "host"\nname = "data"\nplugin_id = "mkdir"\n' | nomad volume create - >/dev/null
nomad job run -detach - >/dev/null <<'END'
job "j" {
  type = "batch"
  group "g" {
    volume "v" {
      type   = "host"
      source = "data"
      sticky = true
    }
    task "t" {
      driver = "raw_exec"
      config { command = "/bin/true" }
    }
  }
}
END
await has_claim 1
await has_claim 2
id=$(claims 1)
echo "IDs of the one claim: $id $(claims 2)"
[ "$id" != "$(claims 2)" ]

nomad operator snapshot save "$dir/backup" >/dev/null
tar -xzf "$dir/backup" -C "$dir" state.bin
grep -qa host_volumes/ "$dir/state.bin"
if grep -qa "$id" "$dir/state.bin"; then exit 1; fi
echo "the snapshot has the volume, but no claim"

nomad volume claim delete -y "$id" >/dev/null
# A later write that the follower shows proves that it has applied the deletion.
nomad namespace apply later >/dev/null
await curl -fs "http://127.0.0.2:4646/v1/namespace/later?stale"
echo "claims after the deletion: leader $(claims 1 | wc -l), follower $(claims 2 | wc -l)"
[ -z "$(claims 1)" ] && has_claim 2
