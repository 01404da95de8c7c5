#!/usr/bin/env bash
# Consul 1.7.3: a service with EnableTagOverride is registered again at its own agent, with new tags, and the answer is
# 200. If the agent's full sync with the catalogue runs at that moment, the service has its former tags afterwards,
# although nobody has written to the catalogue. Such syncs run in the first seconds after a start.
#
# Expected: only a write to the catalogue overrides the agent's tags. Seen:
#
#     EnableTagOverride True: registered ['4'], read back ['3']
#
# It is a race, so this tries 10 times, and exits with 1 if it never happens or also happens without the option. Uses
# Consul's default ports on 127.0.0.1.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
micromamba create -y -q -p "$dir/env" -c conda-forge consul=1.7.3

python3 - "$dir" <<'PYTHON'
import json, subprocess, sys, time, urllib.request
from concurrent.futures import ThreadPoolExecutor

folder = sys.argv[1]
consul = f"{folder}/env/bin/consul"
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def ask(path, body=None):
    request = urllib.request.Request(f"http://127.0.0.1:8500/v1/agent/{path}", body and json.dumps(body).encode(),
                                     method="PUT" if body else "GET")
    return json.loads(opener.open(request).read() or "null")


def loses_tags(number):
    end = time.monotonic() + 6
    count = 0
    while time.monotonic() < end:
        count += 1
        tags = [str(count)]
        ask("service/register", {"Name": f"s{number}", "Tags": tags, "EnableTagOverride": number > 0})
        if (found := ask("services")[f"s{number}"]["Tags"]) != tags:
            print(f"EnableTagOverride {number > 0}: registered {tags}, read back {found}")
            return True
    return False


for attempt in range(10):
    agent = subprocess.Popen(
        [consul, "agent", "-server", "-bootstrap", "-bind", "127.0.0.1", "-data-dir", f"{folder}/{attempt}",
         "-hcl", "disable_update_check = true", "-hcl", "performance { raft_multiplier = 1 }"],
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        while agent.poll() is None and subprocess.run([consul, "catalog", "services"], capture_output=True).returncode:
            time.sleep(0.1)
        without_option, *with_option = ThreadPoolExecutor(6).map(loses_tags, range(6))
    finally:
        agent.kill()
        agent.wait()
    if without_option or any(with_option):
        sys.exit(int(without_option))
sys.exit(1)
PYTHON
