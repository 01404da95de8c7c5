#!/usr/bin/env bash
# Nomad 1.11.3: `alloc stop` of a batch allocation follows its `reschedule` block, so with no attempts the job is dead.
# But the next evaluation of the unchanged job runs the work again, although `reschedule` still forbids it.
#
# Expected: it stays stopped, as an allocation that failed without attempts does. Seen:
#   after alloc stop: dead, complete
#   after job eval: complete running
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

"$nomad" job run -detach - >/dev/null <<'END'
job "once" {
  type = "batch"
  reschedule {
    attempts  = 0
    unlimited = false
  }
  task "main" {
    driver = "raw_exec"
    kill_signal = "SIGTERM"
    config {
      command = "/bin/sleep"
      args    = ["120"]
    }
  }
}
END
states() { "$nomad" job allocs -t '{{range .}}{{.ClientStatus}} {{end}}' once | xargs -n1 | sort | xargs; }
await running states
"$nomad" alloc stop -detach "$("$nomad" job allocs -t '{{range .}}{{.ID}}{{end}}' once)" >/dev/null
await complete states
await dead "$nomad" job inspect -t '{{.Status}}' once
echo "after alloc stop: dead, $(states)"
"$nomad" job eval -detach once >/dev/null
await "complete running" states
echo "after job eval: $(states)"
