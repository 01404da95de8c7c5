#!/usr/bin/env bash
# Nomad 1.11.3: the name of a version tag must be unique within a job, but `job stop` copies the tag to the stopped
# version that it makes. The name then means that version, so reverting to the tag stops a running job.
#
# Expected: only version 0 has the tag, and the revert runs it again. Seen:
#   versions tagged good: 1 0
#   after the revert: version 3, stopped true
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

run() {
  "$nomad" job run - >/dev/null 2>&1 <<END
job "web" {
  update { min_healthy_time = "1s" }
  task "main" {
    driver = "raw_exec"
    config {
      command = "/bin/sleep"
      args    = ["$1"]
    }
  }
}
END
}
run 120
"$nomad" job tag apply -name good web >/dev/null
"$nomad" job stop -detach web >/dev/null
run 121
tagged=$("$nomad" job history -t '{{range .}}{{if .VersionTag}} {{.Version}}{{end}}{{end}}' web)
echo "versions tagged good:$tagged"
"$nomad" job revert -detach web good >/dev/null
state=$("$nomad" job inspect -t 'version {{.Version}}, stopped {{.Stop}}' web)
echo "after the revert: $state"
[ "$tagged" = " 1 0" ]
[ "$state" = "version 3, stopped true" ]
