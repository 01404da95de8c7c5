#!/usr/bin/env bash
# Docker 20.10.24 (Debian 12) with --live-restore: an orderly restart of dockerd (SIGTERM, wait, start) loses output of
# a container that writes fast. The container runs throughout, and none of its writes fails.
#
# Expected: the container blocks on its full pipe until dockerd is back, and `docker logs` has every line. Seen:
#   without a restart: 400000 of 400000 lines
#   with a restart: 205128 of 400000 lines, with the gap in the middle, from 116839 to 311713
# It is a race, so this tries 5 times and fails if it never happens. Needs root on Debian 12.
set -euo pipefail
# The namespaces outlive each dockerd, and take all processes and mounts with them at the end.
if [ "${1:-}" != inside ]; then
  script=$(realpath "$0")
  dir=$(mktemp -d)
  trap 'rm -rf "$dir"' EXIT
  cd "$dir"
  apt-get download -qq 'docker.io=20.10.24+*' 'containerd=1.6.20~*' 'runc=1.1.5+*' 'busybox-static=1:1.35.0-*' \
    2>download.log
  for package in *.deb; do dpkg-deb -x "$package" env; done
  unshare --mount --net --pid --kill-child --mount-proc bash "$script" inside
  exit
fi
mount -t tmpfs run /run
export PATH=$PWD/env/usr/sbin:$PWD/env/usr/bin:$PATH DOCKER_HOST=unix:///run/docker.sock

await() {
  for _ in $(seq 1200); do
    if "$@" >/dev/null 2>&1; then return; fi
    sleep 0.1
  done
  echo "timed out: $*" >&2
  exit 1
}

start() {
  dockerd --live-restore --data-root "$PWD/data" --iptables=false --bridge none --storage-driver vfs >>log 2>&1 &
  engine=$!
  await docker version
}

restart() {
  kill -TERM "$engine"
  wait "$engine"
  start
}

# Lets a container write 400,000 lines, and sets `count` to the number that the log has.
measure() {
  marks=$(mktemp -d -p "$PWD")
  id=$(docker run --detach --network none --volume "$marks:/m" box /bin/busybox sh -ec \
    'until [ -e /m/go ]; do sleep 0.1; done; seq 1 20000; touch /m/begun; seq 20001 400000
     until [ -e /m/end ]; do sleep 0.1; done')
  touch "$marks/go"
  await test -e "$marks/begun"
  if [ "$1" = restart ]; then restart; fi
  touch "$marks/end"
  [ "$(docker wait "$id")" = 0 ]
  count=$(docker logs "$id" | wc -l)
  docker logs "$id" | awk '$1 != last + 1 { print "gap: " last ", " $1 } { last = $1 } END { print "last: " last }'
}

start
docker version --format 'engine {{.Server.Version}}'
tar -C env -c bin/busybox | docker import - box >/dev/null
measure undisturbed
echo "without a restart: $count of 400000 lines"
[ "$count" = 400000 ]
for _ in $(seq 5); do
  measure restart
  echo "with a restart: $count of 400000 lines"
  if [ "$count" -lt 400000 ]; then exit 0; fi
done
exit 1
