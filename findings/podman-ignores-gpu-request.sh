#!/usr/bin/env bash
# Podman 5.8.2 (conda-forge), through its Docker-compatible API: a container that asks for a GPU as `docker run --gpus`
# does, with the driver "nvidia" in `DeviceRequests`, starts without one and without a warning. Docker 20.10.24 refuses
# it on such a host. The driver "cdi" works, but the inspection shows neither request, so a caller cannot tell which
# was granted. A hand-written CDI file stands in for the card.
#
# Seen:
#
#     cdi: warnings [], inspection None, /dev/gpu0 present
#     nvidia: warnings [], inspection None, /dev/gpu0 missing
#
# Exits with 1 if that changes. Needs root, micromamba, runc and busybox-static.
set -euo pipefail
[ "${1:-}" = inside ] || exec unshare --mount --net --pid --fork --kill-child --mount-proc "$0" inside "$(
  dir=$(mktemp -d)
  micromamba create --quiet --yes --prefix "$dir/env" --channel conda-forge podman=5.8.2 >&2
  echo "$dir"
)"
dir=$2
engine=''
trap 'kill $engine 2>/dev/null || true; wait; umount -l "$dir/data"; rm -rf "$dir"' EXIT
cd "$dir"
mkdir -p data image/bin
for place in /run /dev/shm /var/lib data; do mount -t tmpfs scratch "$place"; done
mkdir /run/cdi
cat >/run/cdi/gpu.json <<'END'
{"cdiVersion": "0.5.0", "kind": "nvidia.com/gpu",
 "devices": [{"name": "0", "containerEdits": {"deviceNodes": [{"path": "/dev/gpu0", "hostPath": "/dev/zero"}]}}]}
END
echo '{"default": [{"type": "insecureAcceptAnything"}]}' >policy.json
printf '[containers]\ndefault_ulimits = []\n[engine]\nhelper_binaries_dir = ["%s"]\n' "$dir/env/lib/podman" >podman.conf
export CONTAINERS_CONF=$dir/podman.conf
podman=("$dir/env/bin/podman" --root "$dir/data" --storage-driver vfs --conmon "$dir/env/bin/conmon"
  --runtime "$(command -v runc)" --cgroup-manager cgroupfs --events-backend none)
"${podman[@]}" --version
cp /bin/busybox image/bin/test
tar -cC image . | "${podman[@]}" import --quiet --signature-policy policy.json - box >/dev/null
"${podman[@]}" system service --time 0 "unix://$dir/socket" >log 2>&1 &
engine=$!
call() { curl -sf --noproxy '*' --unix-socket "$dir/socket" -H 'Content-Type: application/json' "$@"; }
field() { python3 -c "import json, sys; answer = json.load(sys.stdin); print($1)"; }
for _ in $(seq 150); do
  ! call http://engine/_ping >/dev/null || break
  sleep 0.2
done

# Runs a container with the name $1 and the request $2.
outcome() {
  local body='{"Image": "box", "Cmd": ["/bin/test", "-c", "/dev/gpu0"], "HostConfig": {"NetworkMode": "none",
    "DeviceRequests": ['$2']}}' warnings shown state
  warnings=$(call "http://engine/containers/create?name=$1" -d "$body" | field 'answer["Warnings"]')
  call -X POST "http://engine/containers/$1/start" || return
  state=$(call -X POST "http://engine/containers/$1/wait" | field '["present", "missing"][answer["StatusCode"]]')
  shown=$(call "http://engine/containers/$1/json" | field 'answer["HostConfig"]["DeviceRequests"]')
  echo "$1: warnings $warnings, inspection $shown, /dev/gpu0 $state"
}
cdi=$(outcome cdi '{"Driver": "cdi", "DeviceIDs": ["nvidia.com/gpu=0"]}')
nvidia=$(outcome nvidia '{"Driver": "nvidia", "DeviceIDs": ["0"], "Capabilities": [["gpu"]]}')
printf '%s\n%s\n' "$cdi" "$nvidia"
[ "$cdi" = 'cdi: warnings [], inspection None, /dev/gpu0 present' ]
[ "$nvidia" = 'nvidia: warnings [], inspection None, /dev/gpu0 missing' ]
