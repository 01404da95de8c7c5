#!/usr/bin/env bash
# Nomad 1.11.3: a batch allocation that ends between `operator snapshot save` and `operator snapshot restore` is
# `running` again after the restore. Its client stays connected and knows of the end, but does not report it again.
#
# Expected: `complete` within a few heartbeats. Seen:
#   before the restore: complete
#   60 s after the restore: running, on a node that is ready
set -euo pipefail
dir=$(mktemp -d)
agent=
finish() {
  if [ -n "$agent" ]; then kill "$agent"; wait "$agent" || true; fi
  # As root, the client mounts file systems for the task's secrets.
  findmnt -rno TARGET | { grep "^$dir/" || true; } | xargs -r umount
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
advertise {
  http = "127.0.0.1"
  rpc  = "127.0.0.1"
  serf = "127.0.0.1"
}
server {
  enabled          = true
  bootstrap_expect = 1
}
plugin "raw_exec" {
  config { enabled = true }
}
client {
  enabled           = true
  cpu_total_compute = 1000
  options { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }
}
END
"$nomad" agent -data-dir "$dir/data" -bind 127.0.0.1 -config "$dir/agent.hcl" >"$dir/log" 2>&1 &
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

"$nomad" job run -detach - >/dev/null <<'END'
job "once" {
  type = "batch"
  task "main" {
    driver = "raw_exec"
    config {
      command = "/bin/sleep"
      args    = ["15"]
    }
  }
}
END
states() { "$nomad" job allocs -t '{{range .}}{{.ClientStatus}}{{end}}' once; }
await running states
"$nomad" operator snapshot save "$dir/state.snap" >/dev/null
await complete states
echo "before the restore: $(states)"
"$nomad" operator snapshot restore "$dir/state.snap" >/dev/null
sleep 60
outcome="$(states), on a node that is $("$nomad" node status -t '{{range .}}{{.Status}}{{end}}')"
echo "60 s after the restore: $outcome"
[ "$outcome" = "running, on a node that is ready" ]
