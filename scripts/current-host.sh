#!/bin/sh
# Makes the root file system of a host as it is rented today in the folder $1: Debian 13 with its kernel, and the
# newest Docker that Debian has, with buildx and the containerd store. Debian 13's own Docker is kept in /opt/docker-26.
set -eu

packages=systemd,dbus,procps,kmod,tzdata,openssl,ca-certificates,curl,git,python3,sudo,busybox-static,libarchive-tools
packages=$packages,iproute2,iptables,nftables,wireguard-tools,wireguard-go,containernetworking-plugins,bind9-dnsutils
packages=$packages,restic,rsync,xfsprogs,drbd-utils,docker.io,docker-cli
draft=$1.draft
rm -rf "$draft"
mmdebstrap --quiet --variant=apt --include="$packages" --dpkgopt=force-unsafe-io \
  --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' trixie "$draft" </dev/null

downloads=$(mktemp -d)
trap 'rm -rf "$downloads"' EXIT
cd "$downloads"
mkdir -p lists/partial
for release in trixie forky; do
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $release main"
done >list
apt() {
  "apt-$1" -o Dir::Etc::SourceList="$PWD/list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$PWD/lists" \
    -o Dir::Cache="$PWD" -o Debug::NoLocking=1 -o APT::Sandbox::User=root -o Acquire::Languages=none -qq "$2" ${3:+"$3"}
}
apt get update
kernel=$(apt cache depends "linux-image-cloud-$(dpkg --print-architecture)/trixie" | awk '/Depends:/ { print $2; exit }')
for package in docker.io/forky docker-cli/forky docker-buildx/forky "$kernel/trixie"; do apt get download "$package"; done

install -D -t "$draft/opt/docker-26" "$draft/usr/sbin/dockerd" "$draft/usr/sbin/docker-proxy"
for package in *.deb; do dpkg --fsys-tarfile "$package" | tar -x --keep-directory-symlink -C "$draft"; done
chroot "$draft" depmod "$(ls "$draft/usr/lib/modules")"
echo '{"features": {"containerd-snapshotter": true}}' | install -D -m 644 /dev/stdin "$draft/etc/docker/daemon.json"
mv -T "$draft" "$1"
