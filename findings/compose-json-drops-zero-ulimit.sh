#!/usr/bin/env bash
# docker-compose 5.5.1: `config --format json` writes a limit of 0, the usual way to turn off core dumps, as an empty
# object. Compose then refuses its own output. The output in YAML keeps the limit, and is read back.
#
# Expected: both formats describe the same service. Seen:
#   json: {"core":{}}
#   yaml is accepted
#   json is refused
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge docker-compose=5.5.1 >/dev/null
compose=$dir/env/bin/docker-compose
cd "$dir"
cat >compose.yaml <<'END'
name: example
services:
  app:
    image: busybox
    ulimits:
      core: 0
END
"$compose" config --format yaml >written.yaml
"$compose" config --format json >written.json
limits=$(tr -d ' \n' <written.json | grep -oP '"ulimits":\K\{.*?\}\}')
echo "json: $limits"
verdicts=$(for format in yaml json; do
  if "$compose" -f written.$format config --quiet 2>/dev/null; then verdict=accepted; else verdict=refused; fi
  echo "$format is $verdict"
done)
echo "$verdicts"
[[ $limits = '{"core":{}}' && $verdicts = $'yaml is accepted\njson is refused' ]]
