#!/usr/bin/env bash
# Traefik 3.7.1: a change to any route makes every server count as healthy again, also those of other services. The
# next check comes only after a whole interval, by default 30 seconds. Until then a dead server gets its full share.
#
# Expected: a server stays withdrawn until it passes a check. Seen, with one of two servers down:
#   after its failed check: 0 of 10 requests fail
#   after a change to another route: 5 of 10 requests fail
set -euo pipefail
dir=$(mktemp -d)
proxy=
finish() {
  if [ -n "$proxy" ]; then kill "$proxy"; wait "$proxy" || true; fi
  rm -rf "$dir"
}
trap finish EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge traefik=3.7.1 >/dev/null
mkdir "$dir/routes"
address=127.0.0.1:25681 alive=127.0.0.1:25682 dead=127.0.0.1:25683
cat >"$dir/routes/shop.toml" <<END
[http.routers.shop]
rule = 'Path("/ping")'
entryPoints = ["web"]
service = "shop"
[http.services.shop.loadBalancer]
servers = [{url = "http://$alive"}, {url = "http://$dead"}]
healthCheck = {path = "/ping", interval = "15s"}
END
# Traefik's own answer to a ping stands in for the server that works.
"$dir/env/bin/traefik" --global.checknewversion=false --entrypoints.web.address=$address \
  --entrypoints.alive.address=$alive --ping.entrypoint=alive --providers.file.directory="$dir/routes" \
  >"$dir/log" 2>&1 &
proxy=$!

get() { curl --silent --fail --noproxy '*' --output /dev/null "$@"; }
failures() { for _ in $(seq 10); do get "http://$address/ping" || echo; done | wc -l; }
for _ in $(seq 60); do
  before=$(failures)
  [ "$before" = 0 ] && break
  sleep 1
done
echo "after its failed check: $before of 10 requests fail"

printf '[http.routers.other]\nrule = %s\nservice = "ping@internal"\n' "'Path(\"/other\")'" >"$dir/next"
mv "$dir/next" "$dir/routes/other.toml"
get --retry 10 --retry-delay 1 --retry-all-errors "http://$address/other"
after=$(failures)
echo "after a change to another route: $after of 10 requests fail"
[ "$before $after" = "0 5" ]
