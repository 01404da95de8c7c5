#!/usr/bin/env bash
# Podman 4.3.1 (Debian 12), through its Docker-compatible API: `"Entrypoint": []` does not clear the image's entrypoint,
# so the container is made to run another program than on Docker 20.10.24 and Podman 5.8.2. `[""]` clears it.
#
# Seen, for an image with the entrypoint /first and a container with the command /second:
#
#     []: /first
#     [""]: /second
#
# Exits with 1 if that changes. Needs root on Debian 12, with the libraries that its package of Podman depends on.
set -euo pipefail
dir=$(mktemp -d)
engine=''
trap 'kill $engine 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
cd "$dir"
apt-get download -qq 'podman=4.3.1+*' 'conmon=2.1.6+*' 'runc=1.1.5+*' 2>download.log
for package in *.deb; do dpkg-deb -x "$package" env; done
echo '{"default": [{"type": "insecureAcceptAnything"}]}' >policy.json
podman=("$dir/env/usr/bin/podman" --root "$dir/data" --runroot "$dir/run" --tmpdir "$dir/tmp" --storage-driver vfs
  --conmon "$dir/env/usr/bin/conmon" --runtime "$dir/env/usr/sbin/runc" --cgroup-manager cgroupfs
  --events-backend none)
"${podman[@]}" --version
tar -cf image.tar policy.json
unshare --mount "${podman[@]}" import --quiet --signature-policy policy.json --change 'ENTRYPOINT ["/first"]' \
  image.tar box >/dev/null
unshare --mount --net "${podman[@]}" system service --time 0 "unix://$dir/socket" >log 2>&1 &
engine=$!
call() { curl -sf --noproxy '*' --unix-socket "$dir/socket" -H 'Content-Type: application/json' "$@"; }
for _ in $(seq 150); do
  ! call http://engine/_ping >/dev/null || break
  sleep 0.2
done

# Prints the program that a container with this entrypoint would run.
program() {
  local body='{"Image": "box", "Cmd": ["/second"], "HostConfig": {"NetworkMode": "none"}, "Entrypoint": '$1'}' id
  id=$(call http://engine/containers/create -d "$body" | grep -o '[0-9a-f]\{64\}')
  call "http://engine/containers/$id/json" | python3 -c 'import json, sys; print(json.load(sys.stdin)["Path"])'
}
empty=$(program '[]')
blank=$(program '[""]')
printf '[]: %s\n[""]: %s\n' "$empty" "$blank"
[ "$empty" = /first ] && [ "$blank" = /second ]
