#!/usr/bin/env bash
# Nomad 1.11.3: when a node goes down, its system and batch allocations become lost, but a sysbatch allocation is
# still reported as running. It becomes lost once its job is evaluated by hand.
#
# Expected: all three are lost. Seen, 20 seconds after the node went down:
#   batch: lost
#   system: lost
#   sysbatch: running
#   sysbatch after job eval: lost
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

cat >"$dir/second.hcl" <<'END'
datacenter = "second"
ports { http = 25649 }
client { network_interface = "lo" }
advertise { http = "127.0.0.1", rpc = "127.0.0.1", serf = "127.0.0.1" }
plugin "raw_exec" {
  config { enabled = true }
}
END
"$nomad" agent -client -bind 127.0.0.1 -servers 127.0.0.1:25647 -data-dir "$dir/second" \
  -config "$dir/agent.hcl" -config "$dir/second.hcl" >"$dir/second.log" 2>&1 &
second=$!
# Lets the node end its tasks and unmount their folders.
finish_second() {
  kill -CONT "$second"
  "$nomad" job stop -detach -purge batch system sysbatch >/dev/null || true
  sleep 5
  curl -sf http://127.0.0.1:25649/v1/client/gc >/dev/null || true
  kill "$second"
  wait "$second" || true
}
trap 'finish_second; finish' EXIT
node() { "$nomad" node status -t '{{range .}}{{if eq .Datacenter "second"}}{{.Status}}{{end}}{{end}}'; }
status() { "$nomad" job allocs -t '{{range .}}{{.ClientStatus}}{{end}}' "$1"; }
await ready node
for type in batch system sysbatch; do
  "$nomad" job run -detach - >/dev/null 2>&1 <<END
job "$type" {
  type        = "$type"
  datacenters = ["second"]
  task "main" {
    driver = "raw_exec"
    config {
      command = "/bin/sleep"
      args    = ["180"]
    }
  }
}
END
  await running status "$type"
done
kill -STOP "$second"
await down node
sleep 20
for type in batch system sysbatch; do echo "$type: $(status "$type")"; done
[ "$(status batch) $(status system) $(status sysbatch)" = "lost lost running" ]
"$nomad" job eval -detach sysbatch >/dev/null
await lost status sysbatch
echo "sysbatch after job eval: lost"
