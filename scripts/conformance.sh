#!/usr/bin/env bash
# Compares nomadd with a corpus of Nomad's responses, prints the differences, and ends with one count for each file.
# Fails on an unknown difference. The arguments are the corpus and the build directory; see
# docs/reference/conformance.md.
set -euo pipefail
if [ ! -f "$1/http.jsonl" ]; then
  echo "make conformance: set CORPUS to the directory that holds http.jsonl, docker.jsonl and jobs/" >&2
  exit 2
fi
corpus=$(realpath "$1")
cd "$(dirname "$0")/.."
scripts/deps.sh checks

log=$(mktemp)
trap 'rm -f "$log"' EXIT
status=0
CORPUS=$corpus make --silent test SCRATCH="$2" \
  FILTER='JobFileTests|JobRulesTests|RecordedDecisionTests|TemplatesTests|RecordedCommandTests' |
  sed -n 's/^conformance: //p; /✘/p' | sort | tee -a "$log" || status=1
for replay in api metrics tasks; do
  pytest-3 -qs Tests/Clusters/peers/conformance/$replay.py -k 'not podman' --corpus "$corpus" --bin "$2/dist" |
    tee -a "$log" || status=1
done
echo
grep -E '^[^ ].*: [0-9,]+ of [0-9,]+ ' "$log"
exit $status
