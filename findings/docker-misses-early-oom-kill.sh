#!/usr/bin/env bash
# Docker 20.10.24 (Debian 12) with cgroups v1: while many containers start, one that exceeds its memory limit at once
# is killed as it should be, but `State.OOMKilled` is sometimes false.
#
# Expected: exit code 137 with OOMKilled true. Seen, in 18 of 108 containers on a busy host:
#   137 false
# It is a race, so this tries 192 containers and fails if it never happens. Needs root on Debian 12, and cgroups v1.
set -euo pipefail
dir=$(mktemp -d)
engine=
finish() {
  if [ -n "$engine" ]; then kill "$engine"; wait "$engine" || true; fi
  rm -rf "$dir"
}
trap finish EXIT
cd "$dir"
apt-get download -qq 'docker.io=20.10.24+*' 'containerd=1.6.20~*' 'runc=1.1.5+*' 'busybox-static=1:1.35.0-*' 2>download.log
for package in *.deb; do dpkg-deb -x "$package" env; done
export PATH=$dir/env/usr/sbin:$dir/env/usr/bin:$PATH DOCKER_HOST=unix://$dir/docker.sock
unshare --mount --net dockerd -H "$DOCKER_HOST" --data-root "$dir/data" --exec-root "$dir/exec" --pidfile "$dir/pid" \
  --iptables=false --ip6tables=false --ip-masq=false --storage-driver vfs >log 2>&1 &
engine=$!
for _ in $(seq 150); do
  docker version >/dev/null 2>&1 && break
  sleep 0.2
done
docker version --format 'engine {{.Server.Version}}'
tar -C env -c bin/busybox | docker import - box >/dev/null

exceed_the_limit() {
  local id
  for _ in $(seq 12); do
    id=$(docker run --detach --network none --memory 16m --memory-swap 16m box \
      /bin/busybox dd if=/dev/zero of=/dev/null bs=64M count=1)
    docker wait "$id" >/dev/null
    docker inspect --format '{{.State.ExitCode}} {{.State.OOMKilled}}' "$id"
  done
}

for _ in $(seq 16); do exceed_the_limit & done | sort | uniq -c | tee counts
grep -q '137 false' counts
