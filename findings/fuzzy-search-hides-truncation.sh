#!/usr/bin/env bash
# Nomad 1.11.3: a fuzzy search looks into the first 20 objects of a kind (`limit_query`). If none of those matches, it
# answers that nothing was truncated, so an object that exists looks as if it did not. With a match among the 20, the
# same cut is reported.
#
# Seen, with the thirty variables a10 to a39:
#
#     a29: "Matches":{"vars":[{"ID":"a29","Scope":["default","a29"]}]},"NextToken":"","Truncations":{"vars":true}
#     a30: "Matches":{},"NextToken":"","Truncations":{"vars":false}
#
# Exits with 1 if that changes. Uses ports 4646 to 4648 of 127.0.0.1.
set -euo pipefail
dir=$(mktemp -d)
agent=
trap '[ -z "$agent" ] || { kill "$agent"; wait "$agent" || true; }; rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge nomad=1.11.3

echo 'advertise { http = "127.0.0.1", rpc = "127.0.0.1", serf = "127.0.0.1" }' >"$dir/agent.hcl"
"$dir/env/bin/nomad" agent -server -bootstrap-expect 1 -bind 127.0.0.1 -data-dir "$dir/data" -config "$dir/agent.hcl" \
  >"$dir/log" 2>&1 &
agent=$!
put() {
  curl -sf --noproxy '*' --retry 60 --retry-delay 1 --retry-all-errors -X PUT "http://127.0.0.1:4646/v1/$1" -d "$2"
}
for number in $(seq 10 39); do put "var/a$number" '{"Items": {"key": "value"}}' >/dev/null; done

twentieth=$(put search/fuzzy '{"Text": "a29", "Context": "vars"}')
next=$(put search/fuzzy '{"Text": "a30", "Context": "vars"}')
printf 'a29: %s\na30: %s\n' "$twentieth" "$next"
[[ $twentieth == *'"ID":"a29"'*'"Truncations":{"vars":true}'* ]]
[[ $next == *'"Matches":{},'*'"Truncations":{"vars":false}'* ]]
