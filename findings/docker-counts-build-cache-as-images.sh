#!/usr/bin/env bash
# Docker 28.5.2 (Debian testing) with the containerd image store: after a build in two stages, `docker system df` counts
# the first stage's layer under the images, and not under the build cache. No image has that layer. The API marks its
# record as shared. `docker image prune -a` does not free it, and `docker builder prune -a` does.
#
# Expected: the build cache has the 100 MB of the first stage. Seen:
#   build cache: 12.29kB
#   on the disk: 104 MB, without images: 102 MB, without the build cache: 1 MB
# Needs root on Debian 12, and a temporary folder on ext4 or XFS.
set -euo pipefail
dir=$(mktemp -d)
engine=
finish() {
  if [ -n "$engine" ]; then kill "$engine"; wait "$engine" || true; fi
  rm -rf "$dir"
}
trap finish EXIT
cd "$dir"
mkdir -p lists/partial app
for release in bookworm trixie forky; do
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $release main"
done >list
options=(-qq -o "Dir::Etc::SourceList=$dir/list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$dir/lists"
  -o "Dir::Cache=$dir" -o APT::Sandbox::User=root)
apt-get "${options[@]}" update 2>download.log
apt-get "${options[@]}" download 'docker.io=28.5.2+*' 'docker-cli=28.5.2+*' 'docker-buildx=0.29.1+*' \
  'containerd=1.7.24~*' runc/bookworm busybox-static/bookworm 2>download.log
for package in *.deb; do dpkg-deb -x "$package" env; done
export PATH=$dir/env/usr/sbin:$dir/env/usr/bin:$PATH DOCKER_HOST=unix://$dir/docker.sock DOCKER_CONFIG=$dir/config
install -D -t config/cli-plugins env/usr/libexec/docker/cli-plugins/docker-buildx
unshare --mount --net dockerd -H "$DOCKER_HOST" --data-root "$dir/data" --exec-root "$dir/exec" --pidfile "$dir/pid" \
  --iptables=false --ip6tables=false --ip-masq=false --feature containerd-snapshotter=true >log 2>&1 &
engine=$!
for _ in $(seq 150); do
  docker version >/dev/null 2>&1 && break
  sleep 0.2
done
docker version --format 'engine {{.Server.Version}}'
tar -C env -c bin/busybox | docker import - box >/dev/null

cat >app/Dockerfile <<'END'
FROM box AS first
RUN ["/bin/busybox", "dd", "if=/dev/zero", "of=/large", "bs=1000000", "count=100"]
FROM scratch
COPY --from=first /bin/busybox /small
END
docker build --quiet --network none --tag small app >/dev/null
used() { du -sxm data | cut -f 1; }
cache=$(docker system df --format '{{.Type}}={{.Size}}' | sed -n 's/^Build Cache=//p')
echo "build cache: $cache"
before=$(used)
docker image prune --all --force >/dev/null
without_images=$(used)
docker builder prune --all --force >/dev/null
echo "on the disk: $before MB, without images: $without_images MB, without the build cache: $(used) MB"
[[ $cache != *MB ]] && ((without_images > 90 && $(used) < 20))
