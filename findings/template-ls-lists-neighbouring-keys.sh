#!/usr/bin/env bash
# Nomad 1.11.3 with Consul 1.7.3: in a template, `ls "app"` and `tree "app"` also list the key `apple`, which is not in
# that folder, under the name `le`. With `app/` they do not.
#
# Seen:
#
#     ls app: x le; tree app: x le; ls app/: x
#
# Exits with 1 if that changes. Uses the default ports of Nomad and Consul on 127.0.0.1.
set -euo pipefail
dir=$(mktemp -d)
agents=()
trap 'kill "${agents[@]}" 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge nomad=1.11.3 consul=1.7.3
PATH=$dir/env/bin:$PATH

retry() {
  for _ in $(seq 120); do
    ! "$@" >/dev/null 2>&1 || return 0
    sleep 0.5
  done
  "$@"
}

consul agent -dev -hcl 'disable_update_check = true' >"$dir/consul.log" 2>&1 &
agents+=($!)
retry consul kv put app/x 1
retry consul kv put apple 2

cat >"$dir/agent.hcl" <<END
disable_update_check = true
consul { auto_advertise = false }
client {
  cpu_total_compute = 1000
  options { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }
}
END
nomad agent -dev -config "$dir/agent.hcl" >"$dir/nomad.log" 2>&1 &
agents+=($!)

cat >"$dir/job.hcl" <<END
job "keys" {
  type = "batch"
  task "t" {
    driver = "raw_exec"
    config {
      command = "/bin/cp"
      args    = ["local/keys", "$dir/keys"]
    }
    template {
      destination = "local/keys"
      data        = <<-TEXT
        ls app:{{ range ls "app" }} {{ .Key }}{{ end -}}
        ; tree app:{{ range tree "app" }} {{ .Key }}{{ end -}}
        ; ls app/:{{ range ls "app/" }} {{ .Key }}{{ end }}
      TEXT
    }
  }
}
END
retry nomad job run -detach "$dir/job.hcl"
retry test -s "$dir/keys"
cat "$dir/keys"
[ "$(cat "$dir/keys")" = 'ls app: x le; tree app: x le; ls app/: x' ]
