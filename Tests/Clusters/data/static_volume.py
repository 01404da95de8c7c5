"""Backups take a volume of a host's `host_volume` block as soon as a job writes to it."""
import json

from harness import eventually, expect, expect_in, marks, sandbox
from harness.host import Host


@marks.root
@marks.lasts(1)
def test_static_volume_is_backed_up(package):
    host = Host("host1")
    blocks = "".join(f'host_volume "{name}" {{ path = "/root/{name}" }}\n' for name in ("written", "unused"))
    (host.config / "static.hcl").write_text(f"client {{\n{blocks}}}\n")
    host.run("mkdir -m 777 /root/written /root/unused; nomadd init --client")
    host.await_cluster([host], [host])
    task = {"Name": "t", "Driver": "exec", "VolumeMounts": [{"Volume": "v", "Destination": "/data"}],
            "Config": {"command": "/bin/sh", "args": ["-c", "echo precious >/data/row; exec sleep 999"]}}
    group = {"Name": "g", "Tasks": [task], "Volumes": {"v": {"Name": "v", "Type": "host", "Source": "written"}}}
    host.run("nomad job run -detach -json -", answer=json.dumps({"Job": {"ID": "db", "TaskGroups": [group]}}))
    eventually(lambda: expect((host.root / "written/row").read_text(), "precious\n"))
    host.run(f"RESTIC_PASSWORD=a-long-enough-password nomad volume backup enable {sandbox.HOME}/repository")
    expect(host.run("nomad volume backup cat written row").strip(), "precious")
    status = host.run("nomad volume backup status")
    expect_in(status, "written", "static")
    expect("unused" in status, False)
