"""Tasks get tokens and secrets from a real Vault: on nomadd, on Nomad, and in regions of both.

`jobs` runs the same job files in every region. `better` is what only nomadd's clients do. `corpus` renders the recorded
templates that need Vault. `--peer vault=PATH` tries another Vault, or OpenBao.
"""
import time

from harness import Failure, in_turn, marks, sandbox, side_by_side
from harness.vault import Vault

from . import better, corpus, jobs
from .region import Region

# Who is the server, and who the client.
REGIONS = {"nomadd": (0, 0), "nomad": (1, 1), "nomad-server": (1, 0), "nomad-client": (0, 1)}
SPEED_TASKS = 100
TEMPLATES = sandbox.ROOT / "Tests/Languages/Templates/Corpus/templates.jsonl"

pytestmark = [marks.peers("vault"), marks.lasts(3)]


def measure(program, vault):
    """Seconds from the registration until the last task has written the secret that it has read."""
    region = Region(program, program, Vault(vault), is_secure=False)
    for number in range(SPEED_TASKS):
        region.vault.ask(f"secret/data/speed/{number}", {"data": {"v": f"value {number}"}})
    source = '{{ (secret (print "secret/data/speed/" (env "NOMAD_ALLOC_INDEX"))).Data.data.v }}'
    job = region.parse("speed", "vault {}\n" + jobs.template(source, "secrets/v"), "cat secrets/v", count=SPEED_TASKS)
    start, seen = time.monotonic(), {}
    region.server.ask("jobs", {"Job": job})
    while len(seen) < SPEED_TASKS:
        if time.monotonic() > start + 300:
            raise Failure(f"only {len(seen)} tasks have started")
        time.sleep(0.02)
        for folder in set(region.client.data.glob("alloc/*")) - seen.keys():
            log = folder / "alloc/logs/t.stdout.0"
            if log.exists() and (text := log.read_text()):
                seen[folder] = text
    if set(seen.values()) != {f"value {number}" for number in range(SPEED_TASKS)}:
        raise Failure("tasks have read the wrong secrets")
    return time.monotonic() - start


def play(options, name, is_secure):
    programs, (server, client) = [[options.nomadd], [options.nomad, "agent"]], REGIONS[name]
    region = Region(programs[server], programs[client], Vault(options.vault), is_secure=is_secure)
    cases = [*jobs.CASES, corpus.case(TEMPLATES)]
    if client:
        return side_by_side(cases, region)
    # With ACLs, Nomad's servers do not show a client the queue of restarts.
    side_by_side(cases + better.CASES + [better.restarts_obey_update] * (not server or not is_secure), region)
    in_turn(better.IN_TURN, region)


@marks.each("region", ["nomadd"], [(marks.peers("nomad"), list(REGIONS)[1:])])
def test_vault(options, region):
    play(options, region, is_secure=True)


@marks.manual
@marks.peers("nomad")
@marks.each("region", REGIONS)
def test_without_acls_and_tls(options, region):
    play(options, region, is_secure=False)


@marks.manual
@marks.peers("nomad")
def test_speed(options):
    ours = sandbox.call(f"{sandbox.HOME}/ours", measure, [options.nomadd], options.vault)
    theirs = sandbox.call(f"{sandbox.HOME}/theirs", measure, [options.nomad, "agent"], options.vault)
    print(f"{SPEED_TASKS} tasks have read their secrets after {ours:.2f} s on nomadd, and {theirs:.2f} s on Nomad")
    if theirs < 5 * ours:
        raise Failure("nomadd is less than five times as fast")
