#!/usr/bin/env bash
# Makes the new directory $1 with the two secret keys that sign.sh needs. There are two because apt reads only OpenPGP,
# for which hosts have no tool in common, while nearly all have openssl.
set -euo pipefail
umask 077

mkdir "$1"
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1/release.pem"
GNUPGHOME=$(mktemp -d)
export GNUPGHOME
trap 'gpgconf --kill gpg-agent; rm -rf "$GNUPGHOME"' EXIT
gpg --quiet --batch --passphrase '' --quick-generate-key "nomadd releases" ed25519 sign never
gpg --armor --export-secret-keys >"$1/apt.asc"
