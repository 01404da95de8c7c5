#!/usr/bin/env bash
# Nomad 1.11.3: with memory oversubscription on, a task that has `resources.secrets` but no `memory_max` is given the
# size of its secrets directory as its maximum memory, which is less than the memory that it reserved.
#
# Expected: no maximum, as for the same task without `secrets`. Seen, for memory = 32 and secrets = 10:
#   MemoryMB 42, MemoryMaxMB 10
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
export NOMAD_ADDR=http://127.0.0.1:24646 no_proxy=127.0.0.1
cat >"$dir/agent.hcl" <<'END'
disable_update_check = true
ports {
  http = 24646
  rpc  = 24647
  serf = 24648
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

"$nomad" operator scheduler set-config -memory-oversubscription=true >/dev/null
"$nomad" job run -detach - >/dev/null <<'END'
job "secrets" {
  type = "batch"
  task "main" {
    driver = "raw_exec"
    config { command = "/bin/true" }
    resources {
      memory  = 32
      secrets = 10
    }
  }
}
END
await complete "$nomad" job allocs -t '{{range .}}{{.ClientStatus}}{{end}}' secrets
id=$("$nomad" job allocs -t '{{range .}}{{.ID}}{{end}}' secrets)
seen=$("$nomad" alloc status \
  -t '{{with .AllocatedResources.Tasks.main.Memory}}MemoryMB {{.MemoryMB}}, MemoryMaxMB {{.MemoryMaxMB}}{{end}}' "$id")
echo "$seen"
[ "$seen" = "MemoryMB 42, MemoryMaxMB 10" ]
