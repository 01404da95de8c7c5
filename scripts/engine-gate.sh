#!/usr/bin/env bash
# engine-gate.sh PROGRAM: what the gates `engines`, `podman-4` and `podman-5` run on their engine. FULL=1 adds every key
# and the logins, a million lines, Nomad's rate beside ours, the daily scenarios and the promises of SECURITY.md.
# If the directory CORPUS is there, some of its recordings of Nomad are replayed, and with FULL=1 all. Exits with 77 if
# the engine cannot be run.
set -euo pipefail
cd "$(dirname "$0")/.."

if [[ $EUID != 0 ]] || ! engine=$(command -v "$1"); then
  echo "skipped: this gate needs root and $1"
  exit 77
fi
suite() { python3 Tests/System "$@" --bin "${BIN:-.build/dist}" --engine "$engine"; }
replay() {
  local corpus=${CORPUS:-../shared/corpus}
  if [[ -f $corpus/docker.jsonl ]]; then
    suite conformance tasks "$corpus" "$@"
  else
    echo "Skipped part: the replay, because there is no corpus in $corpus; set CORPUS"
  fi
}

if [[ -z ${FULL:-} ]]; then
  suite engines --short
  replay --short
  exit
fi
options=(--lines 1000000)
if command -v micromamba >/dev/null; then
  prefix=${XDG_CACHE_HOME:-$HOME/.cache}/nomadd/nomad-1.11.3
  [[ -x $prefix/bin/nomad ]] || micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge nomad=1.11.3
  options+=(--nomad "$prefix/bin/nomad")
else
  echo "Skipped part: the comparison with Nomad, because there is no micromamba to install it"
fi
suite engines "${options[@]}"
replay
# On Docker, other gates run these.
if [[ $1 != dockerd ]]; then
  PODMAN_FIREWALL=nftables suite engines --only reload_of_the_firewall
  suite workloads --daily
  suite confinement
fi
