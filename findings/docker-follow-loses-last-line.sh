#!/usr/bin/env bash
# Docker 20.10.24 (Debian 12): `docker logs --follow` often ends without a container's last output if that has no line
# break. Asking again after the exit returns it, so the engine has stored it.
#
# Expected: following prints what the container wrote. Seen, for a container that writes "abc" and exits a second later:
#   followed: "", asked again: "abc"
# It is a race, so this tries 30 times and fails if it never happens. Needs root on Debian 12.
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

for _ in $(seq 30); do
  id=$(docker run --detach --network none box /bin/busybox sh -c 'printf abc; /bin/busybox sleep 1')
  followed=$(docker logs --follow "$id")
  docker wait "$id" >/dev/null
  again=$(docker logs "$id")
  echo "followed: \"$followed\", asked again: \"$again\""
  if [ -z "$followed" ] && [ "$again" = abc ]; then exit 0; fi
done
exit 1
