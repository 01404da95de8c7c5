"""Backups, restores and moves of volumes, with the real restic and rsync, on hosts with TLS and ACLs.

The commands are those of backups.md and rebuild.md. A folder stands for the bucket; `test_accidents` uses S3.
"""
import pathlib
import re

from guides.recipes.pages import block
from harness import Steps, eventually, expect, expect_in, in_turn, marks, wait
from harness.host import Host, sleepers

from .hosts import COUNTER, PASSWORD, Site, fill, listing

STEPS = Steps()


@STEPS.add
def backup(site):
    site.says("Last backup of volumes: none for 1 of 1")
    site.refuses("volume backup now db", "there is no repository")
    output = site.follow("backups.md", "$ export AWS", {"enable": "enable -keep-daily 90"})
    expect(len(re.findall("Snapshot .* was read back", output)), 2)
    expect_in(output, "Tasks were paused", "% of the time")
    expect(bool(re.search(r"Last backup of volumes: \w+ ago", site.nomad("status"))), True)
    site.follow("backups.md", "$ nomad volume backup status\n")
    # Each further change would upload the state again.
    site.nomad("volume backup disable")


@STEPS.add
def restore_beside(site):
    site.follow("backups.md", "$ nomad volume restore -name", {"-name": "-node two -name"})
    copy = site.directory("copy")
    expect(listing(copy), site.content)
    first, second = (len((copy / name).read_text().split()) for name in "az")
    expect(first - second in (0, 1), True)


@STEPS.add
def one_file(site):
    site.follow("backups.md", "$ nomad volume backup ls", {"photos": "still", "cat.jpg": "big"})
    expect((site.operator.root / "big").read_bytes() == (site.directory("db") / "still/big").read_bytes(), True)


@STEPS.add
def move(site):
    former = site.directory("db")
    output = block("backups.md", "nomad node drain").run(site.operator, {"host1": "one", "host2": "two"}, answer="y\n")
    expect_in(output, "The volume db is on two.", "Running")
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
    snapshot = site.history("db")["Snapshots"][0]["ID"][:8]
    site.refuses("volume restore db", "goes back to", "no answer", "-yes")
    site.follow("backups.md", "$ nomad volume backup status shop-data", {"4f2a91c0": snapshot})
    site.await_counting("db")
    expect(listing(directory), site.content)
    expect((directory.with_suffix(".former-1") / "still/later").exists(), True)


@STEPS.add
def former_copies(site):
    eventually(lambda: expect(site.nomad("volume copies").count(".former-1"), 2), 90, 1)
    expect(site.nomad("volume copies -json").count('"Volume": "db"'), 2)
    site.refuses("volume copies -delete", "no answer", "-yes")
    expect_in(site.nomad("volume copies -delete", 1, answer="n\n"), "Nothing was changed")
    site.follow("troubleshooting.md", "$ nomad volume copies")
    expect([each for host in site.clients for each in host.data.glob("host_volumes/*.former-*")], [])
    expect(listing(site.directory("db")), site.content)


@STEPS.add
def refusals(site):
    expect_in(site.enable(password="wrong", status=1), "the password does not open the repository")
    site.refuses("volume restore -snapshot none db", "no such snapshot")
    site.refuses("volume restore -name copy db", "two has another volume named copy")
    site.refuses("var get nomadd/backups/repository", "credentials cannot be read")
    rights = '["host-volume-create", "host-volume-read"]'
    site.nomad("acl policy apply maker -", answer=f'namespace "default" {{ capabilities = {rights} }}')
    token = site.nomad("acl token create -policy maker -t '{{.SecretID}}'").strip()
    site.refuses(f"volume restore -yes -token {token} db", "host-volume-delete")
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
    site.follow("backups.md", "$ nomad volume backup now")
    site.nomad("operator snapshot restore older.snap")
    eventually(lambda: site.nomad("volume restore -name newest db"), 60, 1)
    expect((site.directory("newest") / "newer").exists(), True)


@STEPS.add
def rehearsal(site):
    """A spare host is rebuilt from the repository while the cluster runs."""
    def files():
        return sorted(pathlib.Path(site.repository).glob("*/[sdik]*/**/*"))

    lost = site.history("db")["Snapshots"][-1]["ID"][:8]
    # These have no backup, so the rebuild would miss them.
    for name in ("copy", "newest"):
        site.nomad(f"volume delete -type host {name}")
    mailers = site.operator.run_job("mailer", 99952, 1, "service")
    site.nomad("volume backup now state")
    before, spare = files(), Host("spare")
    (spare.root / "backup-password").write_text(PASSWORD)
    site.follow("rebuild.md", "spare# ", host=spare)
    expect(listing(spare.data / "host_volumes" / site.directory("db").name), site.content)
    expect(sleepers(99952), mailers)
    eventually(lambda: expect_in(spare.run("nomad status"), "only reads", "nomad volume backup take-over"), 90, 1)
    expect_in(spare.run("nomad volume backup enable -yes -keep-last 1", 1), "only reads")
    expect_in(spare.run("nomad volume backup now db", 1), "only reads")
    expect_in(spare.run("nomad volume backup status"), "the last 1, 90 daily")
    expect(files(), before)

    next(pathlib.Path(site.repository).glob(f"volumes/snapshots/{lost}*")).unlink()
    site.refuses(f"volume restore -name lost -snapshot {lost} db", "the snapshot has left the repository")
    site.says("Snapshots are missing", lost)

    site.follow("backups.md", "$ nomad volume backup take-over", host=spare)
    expect("only reads" in spare.run("nomad status"), False)
    # As the writer, it would soon take a backup of its own, and prune the snapshot that the next step restores.
    spare.kill()
    site.refuses("volume backup now db", "only reads")
    site.says("nomad volume backup take-over")


@STEPS.add
def dead_host(site):
    site.two.kill()
    eventually(lambda: site.follow("backups.md", "$ nomad status"), 180, 2)
    site.refuses("volume restore -yes -node one db", "two still answers", "switch it off")
    site.two.run("ip link set eth0 down")
    site.follow("backups.md", "$ nomad volume restore -node")
    expect(site.await_counting("db"), site.one)
    expect(listing(site.directory("db")), site.content)


@marks.root
@marks.lasts(4)
def test_volume_data(options):
    site = Site(options)
    directory = site.create("db")
    fill(directory)
    site.content = listing(directory)
    site.run("db", COUNTER)
    wait("the task to write", (directory / "z").exists)
    in_turn(STEPS, site)
