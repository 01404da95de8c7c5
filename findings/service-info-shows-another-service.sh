#!/usr/bin/env bash
# Nomad 1.11.3: `nomad service info NAME` for a service that does not exist prints the instances of another service,
# and exits with 0, if that one is the only service in the namespace. The command looks the name up with
# GET /v1/services?prefix=NAME, and that list ignores the prefix. The table has no column for the service's name.
#
# Seen, with one service named "web":
#
#     $ nomad service info nope
#     Job ID  Address          Tags  Node ID   Alloc ID
#     web     127.0.0.1:26406  []    879791a9  4aa1c3c5
#
# Exits with 1 if that changes. Uses ports 4646 to 4648 of 127.0.0.1.
set -euo pipefail
dir=$(mktemp -d)
agent=
trap '[ -z "$agent" ] || { kill "$agent"; wait "$agent" || true; }; rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge nomad=1.11.3
export PATH=$dir/env/bin:$PATH NOMAD_ADDR=http://127.0.0.1:4646

cat >"$dir/agent.hcl" <<'END'
client {
  options = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }
}
END
cat >"$dir/web.hcl" <<'END'
job "web" {
  group "g" {
    network {
      port "http" {}
    }
    service {
      name     = "web"
      port     = "http"
      provider = "nomad"
    }
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["120"]
      }
    }
  }
}
END
nomad agent -dev -config "$dir/agent.hcl" >"$dir/log" 2>&1 &
agent=$!

await() {
  local end=$((SECONDS + 60))
  until [[ $("${@:2}" 2>&1) == *"$1"* ]]; do
    [ $SECONDS -lt $end ] || { echo "no '$1' from: ${*:2}"; exit 1; }
    sleep 0.5
  done
}
await ready nomad node status
nomad job run -detach "$dir/web.hcl" >/dev/null
await web nomad service list

answer=$(nomad service info nope)
echo "$answer"
grep -q '^web  *127\.0\.0\.1:' <<<"$answer"
