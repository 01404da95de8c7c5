#!/usr/bin/env bash
# Writes scripts/function-order.list: the functions that a busy server runs, grouped by the kind of work. The linker
# puts them side by side (docs/internals/build-time.md). Run this as root after `make release`; it needs linux-perf.
set -euo pipefail
if [ "${1:-}" != --isolated ]; then exec unshare --net "$0" --isolated; fi
cd "$(dirname "$0")/.."
ip link set lo up

# Unlike those in .build/dist, these programs have their symbols.
programs=${SCRATCH:-.build}/optimised/release
profile=$(mktemp -d)
cat >"$profile/server.hcl" <<END
data_dir = "$profile/data"
bind_addr = "127.0.0.1"
server { enabled = true, bootstrap_expect = 1, min_heartbeat_ttl = "30m" }
END
"$programs/nomadd" -config "$profile/server.hcl" >"$profile/log" 2>&1 &
server=$!
trap 'kill $server; wait; rm -rf "$profile"' EXIT

api=http://127.0.0.1:4646/v1
ask() { curl --silent --fail --noproxy '*' "$@"; }
first_id() { ask "$api/$1?per_page=1" | sed -E 's/.*"ID":"([^"]*)".*/\1/'; }
scale() { "$programs/nomad-bench" scale -address 127.0.0.1:4647 -jobs 4 -readers 10 "$@"; }

# Runs a command, and prints the functions in which the server was seen meanwhile.
record() {
  perf record --quiet --no-buildid --event cpu-clock --freq 10000 -g --pid $server --output "$profile/samples" &
  local recorder=$!
  "$@" >/dev/null
  kill -TERM $recorder
  # perf ends with the status of that signal.
  wait $recorder || true
  perf script --input "$profile/samples" --fields ip,sym,dso --no-demangle |
    awk '$3 ~ /\/nomadd\)$/ && $2 !~ /[[@]/ && !seen[$2]++ { print ".text." $2 }' | LC_ALL=C sort
}

ask --retry 30 --retry-all-errors --retry-delay 1 "$api/jobs" >/dev/null
scale -steps list >/dev/null
ask --request PUT --data '{"Items": {"a": "b"}}' "$api/var/a" >/dev/null
records="job/bench-0,job/bench-0/deployment,var/a,node/$(first_id nodes),allocation/$(first_id allocations)"
# curl repeats a request for each number in the fragment. The first group has what all requests share.
{
  record ask "$api/job/bench-0/summary#[1-20000]"
  record "$programs/nomad-bench" rpc -address 127.0.0.1:4647 -method heartbeat -write-each -duration 1s
  record ask "$api/{$records}#[1-4000]"
  record ask "$api/{jobs,allocations,evaluations}?per_page=2#[1-3000]"
  record scale -name more -steps deliver,requests,events
} | awk '!seen[$0]++' >"$profile/list"
if [ ! -s "$profile/list" ]; then
  echo "perf has recorded no function of $programs/nomadd" >&2
  exit 1
fi
mv "$profile/list" scripts/function-order.list
# The package manager does not know that the program depends on the list.
rm "$programs/nomadd"
echo "Listed $(wc -l <scripts/function-order.list) functions. Run 'make release' to link nomadd again."
