"""Backups, restores and moves of volumes, with the real restic and rsync, on hosts with TLS and ACLs."""
import pathlib
import re

from harness import Steps, eventually, expect, expect_in, in_turn, marks, wait
from harness.host import Host

from .hosts import COUNTER, PASSWORD, Site, fill, listing

STEPS = Steps()


@STEPS.add
def backup(site):
    site.says("Last backup of volumes: none for 1 of 1")
    site.refuses("volume backup now db", "there is no repository")
    output = site.enable("-keep-daily 90")
    expect(len(re.findall("Snapshot .* was read back", output)), 2)
    expect_in(output, "Tasks were paused")
    expect(bool(re.search(r"Last backup of volumes: \w+ ago", site.nomad("status"))), True)
    # Each further change would upload the state again.
    site.nomad("volume backup disable")


@STEPS.add
def restore_beside(site):
    site.nomad("volume restore -name copy -node two db")
    copy = site.directory("copy")
    expect(listing(copy), site.content)
    first, second = (len((copy / name).read_text().split()) for name in "az")
    expect(first - second in (0, 1), True)


@STEPS.add
def move(site):
    former = site.directory("db")
    expect_in(site.nomad("node drain -enable -yes -move-volumes two one"), "The volume db is on two.", "Running")
    site.nomad("node eligibility -enable one")
    site.await_counting("db")
    expect(listing(site.directory("db")), site.content)
    expect_in((site.directory("db") / "a").read_text(), (former.with_suffix(".former-1") / "a").read_text())
    expect_in(site.nomad("volume move db two"), "Done.")
    # The volume's file still names the first node.
    expect(site.create("db"), site.two.data / "host_volumes" / former.name)


@STEPS.add
def restore_in_place(site):
    directory = site.directory("db")
    (directory / "still/later").touch()
    site.nomad("volume restore db")
    site.await_counting("db")
    expect(listing(directory), site.content)
    expect((directory.with_suffix(".former-1") / "still/later").exists(), True)


@STEPS.add
def refusals(site):
    expect_in(site.enable(password="wrong", status=1), "the password does not open the repository")
    site.refuses("volume restore -snapshot none db", "no such snapshot")
    site.refuses("volume restore -name copy db", "two has another volume named copy")
    site.refuses("var get nomadd/backups/repository", "credentials cannot be read")
    rights = '["host-volume-create", "host-volume-read"]'
    site.nomad("acl policy apply maker -", answer=f'namespace "default" {{ capabilities = {rights} }}')
    token = site.nomad("acl token create -policy maker -t '{{.SecretID}}'").strip()
    site.refuses(f"volume restore -token {token} db", "host-volume-delete")
    site.refuses(f"volume restore -token {token} -name mine db", "mount-readonly")
    site.one.run(f"mount -t tmpfs none {site.repository}/state")
    site.refuses("volume backup now db", "restic has failed")
    site.one.run(f"umount {site.repository}/state")
    before = site.history("db")["Snapshots"]
    site.two.run(f"mount -t tmpfs none {site.repository}")
    site.refuses("volume backup now db", "on two, restic has failed", "every host has the folder mounted")
    site.two.run(f"umount {site.repository}")
    expect(site.history("db")["Snapshots"], before)
    shown = "".join(site.nomad(f"volume backup status -token {token} {flag}") for flag in ("", "-json"))
    expect_in(shown, "a management token shows where", "a management token shows why")
    expect(site.repository in shown, False)
    texts = [host.journal.read_text() for host in site.clients] + [site.nomad("volume backup status -json")]
    expect(PASSWORD in "".join(texts), False)


@STEPS.add
def older_state(site):
    site.nomad("operator snapshot save older.snap")
    (site.directory("db") / "newer").touch()
    site.back_up("db")
    site.nomad("operator snapshot restore older.snap")
    eventually(lambda: site.nomad("volume restore -name newest db"), 60, 1)
    expect((site.directory("newest") / "newer").exists(), True)


@STEPS.add
def rehearsal(site):
    """A spare host is rebuilt from the repository while the cluster runs."""
    def files():
        return sorted(pathlib.Path(site.repository).glob("*/[sdik]*/**/*"))

    lost = site.history("db")["Snapshots"][-1]["ID"][:8]
    site.restic("state", f"dump --host state-global latest cluster.tar >{site.repository}.tar")
    before, spare = files(), Host("spare")
    spare.run(f"nomadd init --from-backup {site.repository}.tar --client")
    eventually(lambda: expect_in(spare.run("nomad status"), "only reads", "nomad volume backup take-over"), 90, 1)
    eventually(lambda: spare.run("nomad volume restore -node spare -name rehearsed db"), 90, 1)
    expect_in(spare.run("nomad volume backup enable -keep-last 1", 1), "only reads")
    expect_in(spare.run("nomad volume backup now rehearsed", 1), "only reads")
    expect_in(spare.run("nomad volume backup status"), "the last 1, 90 daily")
    expect(files(), before)

    next(pathlib.Path(site.repository).glob(f"volumes/snapshots/{lost}*")).unlink()
    site.refuses(f"volume restore -name lost -snapshot {lost} db", "the snapshot has left the repository")
    site.says("Snapshots are missing", lost)

    spare.run("nomad volume backup take-over")
    expect("only reads" in spare.run("nomad status"), False)
    site.refuses("volume backup now db", "only reads")
    site.says("nomad volume backup take-over")


@marks.root
@marks.lasts(3)
def test_volume_data(options):
    site = Site(options)
    directory = site.create("db")
    fill(directory)
    site.content = listing(directory)
    site.run("db", COUNTER)
    wait("the task to write", (directory / "z").exists)
    in_turn(STEPS, site)
