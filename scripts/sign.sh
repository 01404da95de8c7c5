#!/usr/bin/env bash
# sign.sh KEYS FOLDER URL makes a release of the packages in FOLDER, which will be published at URL. It adds install.sh,
# the index of a flat apt repository, the public keys, and signed checksums of everything. KEYS is a directory from
# release-keys.sh.
set -euo pipefail

keys=$(realpath "$1")
template=$(realpath "$(dirname "$0")/../deploy/install.sh")
url=$3
cd "$2"
rm -f SHA256SUMS SHA256SUMS.sig InRelease
GNUPGHOME=$(mktemp -d)
export GNUPGHOME
trap 'gpgconf --kill gpg-agent; rm -rf "$GNUPGHOME"' EXIT

openssl pkey -in "$keys/release.pem" -pubout -out release-key.pem
script=$(<"$template")
script=${script/"published_at=''"/"published_at=${url@Q}"}
echo "${script/"public_key=''"/"public_key='$(<release-key.pem)'"}" >install.sh

gpg --quiet --batch --import "$keys/apt.asc"
gpg --armor --export >apt-key.asc
apt-ftparchive packages . | sed 's|^Filename: \./|Filename: |' >Packages
apt-ftparchive -o APT::FTPArchive::Release::Origin=nomadd release . >"$GNUPGHOME/Release"
gpg --batch --digest-algo SHA512 --clearsign --output InRelease "$GNUPGHOME/Release"

checksums=$(sha256sum -- *)
echo "$checksums" >SHA256SUMS
openssl dgst -sha256 -sign "$keys/release.pem" -out SHA256SUMS.sig SHA256SUMS
