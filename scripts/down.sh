#!/usr/bin/env bash
# Stops the cluster that up.sh started: first its jobs, because tasks keep running without their agent, then the agents
# with SIGTERM, and after ten seconds with SIGKILL.
set -euo pipefail
# shellcheck source=scripts/cluster.sh
. "$(dirname "$0")/cluster.sh"

# A client that runs as root leaves the secrets of its tasks mounted, so that their directories cannot be deleted.
unmount_secrets() {
  local secrets
  for secrets in "$run"/client/alloc/*/*/secrets; do
    if [ ! -L "$secrets" ] && mountpoint -q "$secrets"; then umount --lazy "$secrets"; fi
  done
}
trap unmount_secrets EXIT

# Jobs that still have something running, if the cluster responds.
running_jobs() { "$bin/nomad" job status 2>/dev/null | awk 'NR > 1 && $4 != "dead" && NF > 4 { print $1 }'; }
# A job is dead as soon as its allocations are told to stop, which is before their client has stopped them.
has_tasks() {
  [[ $("$bin/nomad" alloc status -t '{{range .}}{{.ClientStatus}} {{end}}' 2>/dev/null) =~ running|pending ]]
}

bin=${NOMADD_BIN_DIR:-$root/.build/debug}
export NOMAD_ADDR=http://127.0.0.1:4646
if pid_of client >/dev/null; then
  for job in $(running_jobs); do "$bin/nomad" job stop -detach "$job" >/dev/null || true; done
  deadline=$(($(date +%s) + 10))
  while has_tasks && [ "$(date +%s)" -lt "$deadline" ]; do sleep 0.1; done
fi

stopped=0
for name in "${agents[@]}"; do
  if pid=$(pid_of "$name"); then
    kill -TERM "$pid" 2>/dev/null || true
    stopped=$((stopped + 1))
  fi
done
deadline=$(($(date +%s) + 10))
for name in "${agents[@]}"; do
  while pid=$(pid_of "$name"); do
    if [ "$(date +%s)" -ge "$deadline" ]; then
      echo "nomadd: $name (process $pid) did not stop; killing it" >&2
      kill -KILL "$pid" 2>/dev/null || true
      sleep 0.1
    fi
    sleep 0.02
  done
  rm -f "$run/$name.pid"
done
echo "$stopped agents stopped"
