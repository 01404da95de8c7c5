"""The backups' password is what its owner sees in the file, whichever editor has saved it: docs/reference/files.md."""
import pathlib

from harness import expect_in, marks, sandbox
from harness.host import Host, prepare

MARK = "\ufeff"


@marks.root
@marks.lasts(1)
def test_saved_password(options):
    prepare(options.bin)
    fresh, marked, file = (pathlib.Path(sandbox.HOME, name) for name in ("fresh", "marked", "password"))
    file.write_bytes(f"{MARK}correct-horse-battery\r\n".encode())
    first, second, spare = Host("first"), Host("second"), Host("spare")
    for host in (first, second):
        host.run("nomadd init --client")
        host.await_cluster([host], [host])

    first.run(f"nomad volume backup enable -password-file {file} {fresh}")
    first.run(f"RESTIC_PASSWORD=correct-horse-battery restic --no-cache -r {fresh}/state cat config")

    for part in ("state", "volumes"):
        second.run(f"RESTIC_PASSWORD={MARK}correct-horse-battery restic --no-cache -r {marked}/{part} init")
    second.run("nomad var put kept value=precious")
    second.run(f"nomad volume backup enable -password-file {file} {marked}; nomad volume backup disable")
    spare.run(f"RESTIC_PASSWORD=correct-horse-battery nomadd rebuild {marked} --rehearse")
    expect_in(spare.ask("nomad var get kept"), "precious")
