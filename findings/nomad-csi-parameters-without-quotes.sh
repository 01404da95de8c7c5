#!/usr/bin/env bash
# Nomad 1.11.3: in the file of a CSI volume, parameters without quotes are rewritten before they are sent. A plugin that
# compares `encrypted` with "true" never sees that word, and nothing warns.
#
# Expected: encrypted=true mode=0755, or an error. Seen:
#   {'encrypted': '1', 'mode': '493'}
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge nomad=1.11.3 >/dev/null
cat >"$dir/volume.hcl" <<'END'
type      = "csi"
id        = "db"
name      = "db"
plugin_id = "san"
capability {
  access_mode     = "single-node-writer"
  attachment_mode = "file-system"
}
parameters {
  encrypted = true
  mode      = 0755
}
END
python3 - "$dir" <<'END'
import http.client, json, socket, subprocess, sys
with socket.create_server(("127.0.0.1", 0)) as server:
    server.settimeout(60)
    command = subprocess.Popen([f"{sys.argv[1]}/env/bin/nomad", "volume", "create", f"{sys.argv[1]}/volume.hcl"],
                               env={"NOMAD_ADDR": f"http://127.0.0.1:{server.getsockname()[1]}"})
    request = server.accept()[0].makefile("rb")
    request.readline()
    body = request.read(int(http.client.parse_headers(request)["Content-Length"]))
    command.kill()
sent = json.loads(body)["Volumes"][0]["Parameters"]
print(sent)
sys.exit(sent != {"encrypted": "1", "mode": "493"})
END
