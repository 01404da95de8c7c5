#!/usr/bin/env bash
# Nomad 1.11.3: a client does not start if AWS_CA_BUNDLE names a valid file of certificates, even on a host that is not
# in AWS. That variable is AWS's documented way to trust a private authority, as for artifacts in one's own S3 store.
#
# Expected: the client starts, as it does without the variable. Seen: it exits with status 1, and says
#   client setup failed: fingerprinting failed: failed to setup IMDS client: unable to add custom RootCAs HTTPClient
#
# It needs root, for a network namespace.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge nomad=1.11.3 >/dev/null
cd "$dir"
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=example -keyout key.pem -out ca.pem 2>/dev/null
echo 'disable_update_check = true' >agent.hcl
agent() {
  env -i PATH="$PATH" TMPDIR="$dir" "$@" unshare --net --mount sh -c \
    'ip link set lo up && exec timeout -s INT 40 env/bin/nomad agent -dev -config agent.hcl' >log 2>&1
}
agent || [ $? = 124 ]
grep 'node registration complete' log
agent AWS_CA_BUNDLE="$dir/ca.pem" || [ $? = 1 ]
grep -m 1 'client setup failed.*unable to add custom RootCAs' log
