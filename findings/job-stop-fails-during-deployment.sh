#!/usr/bin/env bash
# Nomad 1.11.3: `nomad job stop` ends with status 1 if the job's deployment is still running, although the job is
# stopped as asked. The command follows that deployment, and takes its cancellation, which it has caused, for a failure.
#
# Expected: status 0. Seen:
#   Description = Cancelled because job is stopped
#   exit status 1, and the job is dead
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
job "web" {
  type = "service"
  update {
    min_healthy_time = "2m"
  }
  task "main" {
    driver = "raw_exec"
    config {
      command = "/bin/sleep"
      args    = ["120"]
    }
  }
}
END
states() { "$nomad" job allocs -t '{{range .}}{{.ClientStatus}}{{end}}' web; }
await running states
status=0
"$nomad" job stop web >"$dir/output" 2>&1 || status=$?
grep -m 1 'Cancelled because job is stopped' "$dir/output"
await dead "$nomad" job inspect -t '{{.Status}}' web
echo "exit status $status, and the job is dead"
[ "$status" = 1 ]
