#!/usr/bin/env bash
# Traefik 3.7.1: without a default certificate, each change of the dynamic configuration generates a new RSA key and
# certificate, even a change to a route without TLS. On a busy host that has delayed changes by up to five seconds.
#
# Expected: one generated certificate for the life of the process. Seen:
#   3 changes of a plain HTTP route, 3 different RSA keys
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
address=127.0.0.1:25680
"$dir/env/bin/traefik" --global.checknewversion=false --entrypoints.web.address=$address --ping.manualRouting=true \
  --ping.entrypoint=web --providers.file.directory="$dir/routes" >"$dir/log" 2>&1 &
proxy=$!

for change in 1 2 3; do
  cat >"$dir/next" <<END
[http.routers.plain]
rule = 'Path("/$change")'
service = "ping@internal"
END
  mv "$dir/next" "$dir/routes/plain.toml"
  curl --silent --fail --noproxy '*' --retry 60 --retry-delay 1 --retry-all-errors "http://$address/$change" >/dev/null
  openssl s_client -connect $address </dev/null 2>/dev/null | openssl x509 -noout -modulus >>"$dir/keys"
done
count=$(sort -u "$dir/keys" | wc -l)
echo "3 changes of a plain HTTP route, $count different RSA keys"
[ "$count" = 3 ]
