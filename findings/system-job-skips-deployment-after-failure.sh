#!/usr/bin/env bash
# Nomad 1.11.3: after `deployment fail` has rejected the canary of a system job, the job's next version gets no
# deployment. It replaces the allocation at once, although its `update` block asks for a canary and a promotion.
#
# Expected: a deployment for version 2 that waits for promotion. Seen:
#   running: version 2
#   deployments: 0:successful 1:failed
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
export NOMAD_ADDR=http://127.0.0.1:25746 no_proxy=127.0.0.1
cat >"$dir/agent.hcl" <<'END'
disable_update_check = true
ports {
  http = 25746
  rpc  = 25747
  serf = 25748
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

run() {
  "$nomad" job run -detach - >/dev/null <<END
job "daemon" {
  type = "system"
  update {
    max_parallel     = 1
    canary           = 50
    min_healthy_time = "1s"
  }
  task "main" {
    driver      = "raw_exec"
    kill_signal = "SIGTERM"
    config {
      command = "/bin/sleep"
      args    = ["$1"]
    }
  }
}
END
}
running() { "$nomad" job allocs -t '{{range .}}{{if eq .ClientStatus "running"}}{{.JobVersion}}{{end}}{{end}}' daemon; }
deployments() {
  "$nomad" job deployments -t '{{range .}}{{.JobVersion}}:{{.Status}} {{end}}' daemon | xargs -n1 | sort | xargs
}
run 120
await 0:successful deployments
run 121
await 1 running
await "0:successful 1:running" deployments
"$nomad" deployment fail -detach "$("$nomad" job deployments -latest -t '{{.ID}}' daemon)" >/dev/null
await "0:successful 1:failed" deployments
run 122
await 2 running
await "0:successful 1:failed" deployments
echo "running: version $(running)"
echo "deployments: $(deployments)"
"$nomad" job stop -detach daemon >/dev/null
await "" running
