#!/usr/bin/env bash
# Forms a cluster of three servers and a client on 127.0.0.1 to 127.0.0.4 with the configurations in
# deploy/examples/dev, runs a job that serves a web page, and shows both on one screen. Data and logs are in run/.
# Agents that are already running are left alone.
set -euo pipefail
# shellcheck source=scripts/cluster.sh
. "$(dirname "$0")/cluster.sh"

bin=${NOMADD_BIN_DIR:-$root/.build/debug}
export NOMAD_ADDR=http://127.0.0.1:4646

mkdir -p "$run"
# A datagram does not tell which local user has sent it, so only a key keeps the others out of gossip.
key=$run/gossip.hcl
[ -s "$key" ] || (umask 077 && echo "server { encrypt = \"$("$bin/nomad" operator keygen)\" }" >"$key")
for name in "${agents[@]}"; do
  pid_of "$name" >/dev/null && continue
  config=(--config "$root/deploy/examples/dev/$name.hcl")
  if [ "$name" != client ]; then config+=(--config "$key"); fi
  setsid "$bin/nomadd" "${config[@]}" --data-dir "$run/$name" >"$run/$name.log" 2>&1 </dev/null &
  echo $! >"$run/$name.pid"
done
start=$(date +%s%3N)

formed() {
  local members nodes
  members=$("$bin/nomad" server members 2>/dev/null) || return 1
  [ "$(awk '$4 == "alive"' <<<"$members" | wc -l)" = 3 ] || return 1
  [ "$(awk '$5 == "true"' <<<"$members" | wc -l)" = 1 ] || return 1
  nodes=$("$bin/nomad" node status 2>/dev/null) || return 1
  [ "$(awk '$NF == "ready"' <<<"$nodes" | wc -l)" = 1 ]
}

until formed; do
  for name in "${agents[@]}"; do
    pid_of "$name" >/dev/null && continue
    echo "nomadd: $name has stopped; end of its output (complete in $run/$name.log):" >&2
    tail -n 10 "$run/$name.log" >&2
    "$root/scripts/down.sh" >/dev/null
    exit 1
  done
  if [ $(($(date +%s%3N) - start)) -gt 30000 ]; then
    echo "nomadd: no cluster after 30 s; logs are in $run/*.log, make down stops the agents" >&2
    "$bin/nomad" server members >&2 || true
    exit 1
  fi
  sleep 0.02
done
took=$(($(date +%s%3N) - start))

show() {
  echo
  echo "\$ $*"
  "$bin/$1" "${@:2}"
}

echo "Three servers and a client formed a cluster in $took ms."
show nomad server members
job=deploy/examples/web.nomad.hcl
cd "$root"
echo
echo "\$ nomad job run $job"
# The command follows the deployment in some forty lines, which matter only if it fails.
"$bin/nomad" job run "$job" >"$run/web.log" 2>&1 || {
  cat "$run/web.log" >&2
  exit 1
}
echo "\$ curl http://127.0.0.4:4680"
busybox wget -q -Y off -O - http://127.0.0.4:4680
page=$NOMAD_ADDR/ui/
# Only a cluster with ACLs gives a link that signs in.
link=$("$bin/nomad" ui -authenticate -show-url 2>/dev/null) && page=${link##* }
cat <<TEXT

Logs and data are in ${run#"$root"/}/. 'make down' stops the cluster. Try next:

  Open the web UI    $page
  Get the CLI        export PATH="${bin/#"$root"/\$PWD}:\$PATH"
  See what runs      nomad status
  Look at the job    nomad job status web
  See all commands   nomad -h
TEXT
