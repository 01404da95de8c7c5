"""Where Nomad's clients lose work or leave secrets, and nomadd's do not."""
import base64
import contextlib
import json
import os
import pathlib
import shutil
import signal
import time

from harness import Failure, Steps, eventually, expect, expect_in, processes, wait
from harness.issuer import openssl

from .jobs import secret, template
from .region import ENVIRONMENT

AWKWARD = ["a #b", 'say "hi"', "it's", " blanks ", "two\nlines\n", "${node.datacenter} %{ héé \\", ""]

CASES = Steps()
# These disturb all others.
IN_TURN = Steps()


@CASES.add
def values_arrive_byte_for_byte(region):
    items = {f"k-{number}": value for number, value in enumerate(AWKWARD)}
    region.vault.ask("one/bytes", items)
    region.server.ask("var/nomad/jobs/bytes", {"Items": items}, "PUT")
    blocks = "vault {}\n" + secret("v", "vault", "one/bytes") + secret("n", "nomad", "nomad/jobs/bytes")
    joined = "|".join(f"${{secret.{name}.{key}}}" for name in "vn" for key in items)
    task = region.run("bytes", blocks + f'env {{ K = "{joined}" }}', 'printf %s "$K" "$1" | base64 -w0; echo',
                      argument=joined)
    expect(base64.b64decode(task.lines(1)[0]).decode(), "|".join(AWKWARD * 2) * 2)


@CASES.add
def a_short_lease_is_not_slow(region):
    region.vault.ask("one/short", {"v": "old", "ttl": "5s"})
    task = region.run("short", "vault {}\n" + template('{{ (secret "one/short").Data.v }}\n', "local/v"), "cat local/v")
    task.lines(1)
    region.vault.ask("one/short", {"v": "new", "ttl": "5s"})
    # Five seconds, and time for a busy machine. Nomad takes four minutes.
    wait("the new value", lambda: task.read("local/v") == "new\n", 30)
    expect(task.lines(2), ["old", "new"])


@CASES.add
def a_token_and_its_leases_are_replaced_before_they_end(region):
    region.vault.role("ending", token_ttl="12s", token_max_ttl="18s")
    region.vault.mount("leased", leased_passthrough="true")
    region.vault.ask("leased/a", {"v": "x", "ttl": "8s"})
    blocks = 'vault { role = "ending" }\n' + template('{{ (secret "leased/a").LeaseID }}', "secrets/v")
    task = region.run("ending", blocks, 'echo "$VAULT_TOKEN"')
    first = task.lines(1)[0]
    while True:
        # Either call is refused if what the task has is over.
        region.vault.ask("sys/leases/lookup", {"lease_id": task.read("secrets/v")})
        region.vault.ask("auth/token/lookup-self", token=(token := task.read("secrets/vault_token")))
        if token != first:
            break
        time.sleep(0.2)
    expect(task.lines(2), [first, token])
    task.stop()


@CASES.add
def a_certificate_and_its_key_change_together(region):
    source = '{{ (pkiCert "pki/issue/any" "common_name=two" "ttl=9s").%s }}'
    blocks = template(source % "Cert", "secrets/c", 'change_mode = "signal"', 'change_signal = "SIGUSR1"')
    blocks += template(source % "Key", "secrets/k", 'change_mode = "noop"')
    script = "show() { cat secrets/c secrets/k | base64 -w0; echo; }; trap show USR1; show"
    task = region.run("together", "vault {}\n" + blocks, script)
    pairs = [base64.b64decode(line) for line in task.lines(2)[:2]]
    task.stop()
    expect(len(set(pairs)), 2)
    for pem in pairs:
        expect(openssl("x509", "-noout", "-pubkey", given=pem), openssl("pkey", "-pubout", given=pem))


@CASES.add
def the_leases_of_a_prestart_task_last_as_long_as_its_allocation(region):
    region.vault.role("fetching", token_period="10s")
    region.vault.mount("fetched", leased_passthrough="true")
    region.vault.ask("fetched/a", {"v": "x", "ttl": "10s"})
    lease = template('{{ (secret "fetched/a").LeaseID }}', "secrets/v")
    task = region.run("fetched", "", "cat ../alloc/handed; echo", group=f"""task "fetch" {{
        driver = "raw_exec"
        lifecycle {{ hook = "prestart" }}
        logs {{
          max_files = 1
          max_file_size = 1
        }}
        config {{
          command = "/bin/sh"
          args = ["-c", "echo $VAULT_TOKEN $(cat secrets/v) >../alloc/handed"]
        }}
        vault {{ role = "fetching" }}
        {lease}
      }}""")
    token, lease_id = task.lines(1)[0].split()
    # Longer than either would last without renewals.
    end = time.monotonic() + 13
    while time.monotonic() < end:
        region.vault.ask("sys/leases/lookup", {"lease_id": lease_id})
        expect(region.vault.accepts(token), True)
        time.sleep(0.5)
    task.stop()
    wait("the end of the token", lambda: not region.vault.accepts(token))


@CASES.add
def a_task_does_not_restart_with_a_token_that_has_ended(region):
    region.vault.role("expiring", token_ttl="8s")
    task = region.run("expiring", 'vault {\nrole = "expiring"\nallow_token_expiration = true\n}', 'echo "$VAULT_TOKEN"')
    first = task.lines(1)[0]
    wait("the end of the token", lambda: not region.vault.accepts(first))
    task.restart()
    region.vault.ask("auth/token/lookup-self", token=task.lines(2)[1])
    task.stop()


def restarts_obey_update(region):
    region.vault.ask("one/paced", {"v": "old", "ttl": "2s"})
    group = 'update {\nmax_parallel = 1\nmin_healthy_time = "3s"\nhealth_check = "task_states"\n}'
    task = region.run("paced", "vault {}\n" + template('{{ (secret "one/paced").Data.v }}', "local/v"), count=3,
                      group=group)
    wait("the deployment", lambda: region.server.ask("job/paced/deployment")["Status"] == "successful")
    region.vault.ask("one/paced", {"v": "new", "ttl": "1h"})

    def times():
        found = [event["Time"] / 1e9 for each in task.allocations() for event in each["TaskStates"]["t"]["Events"]
                 if event["Type"] == "Restart Signaled"]
        return len(found) == 3 and sorted(found)

    first, second, third = wait("three restarts", times)
    if min(second - first, third - second) < 3:
        raise Failure(f"restarts after {second - first:.1f} s and {third - second:.1f} s")


@IN_TURN.add
def a_task_waits_for_a_sealed_vault(region):
    region.vault.ask("sys/seal", {})
    try:
        task = region.run("sealed", "vault {}", "echo started")
        task.await_event("Vault is sealed")
        task.await_event("Missing: vault.token")
    finally:
        region.vault.unseal()
    expect(task.lines(1), ["started"])


@IN_TURN.add
def secrets_outlive_the_agent_but_reach_no_disk(region):
    values = ["from-a-block", "from-a-variable", "from-a-template"]
    region.vault.ask("one/kept", {"a": values[0], "c": values[2]})
    region.server.ask("var/nomad/jobs/kept", {"Items": {"b": values[1]}}, "PUT")
    blocks = "vault {}\n" + secret("v", "vault", "one/kept") + secret("n", "nomad", "nomad/jobs/kept")
    blocks += 'env { A = "${secret.v.a}" }\n'
    blocks += template('C={{ (secret "one/kept").Data.c }}', "secrets/e", "env = true")
    blocks += template('{{ (secret "pki/issue/any" "common_name=kept" "ttl=1h").Data.serial_number }}', "secrets/s")
    script = 'echo "$A $1 $C" | tr a-z A-Z; echo "$VAULT_TOKEN" | cat - secrets/s | md5sum'
    task = region.run("kept", blocks, script, argument="${secret.n.b}")
    first, token = task.lines(2), task.read("secrets/vault_token")
    expect(first[0], " ".join(values).upper())
    quoting = region.parse("quoting", "vault {}\n" + secret("v", "vault", "one/kept"))
    quoting["TaskGroups"][0]["Tasks"][0]["Config"]["command"] = "/${secret.v.a}"
    region.server.ask("jobs", {"Job": quoting})
    eventually(lambda: expect_in(json.dumps(region.server.ask("job/quoting/allocations")), "[redacted]"))

    def renewal():
        return region.vault.ask("auth/token/lookup", {"token": token})["data"].get("last_renewal_time")

    task.await_event("Task started")
    before = renewal()
    region.client.kill()
    region.client.start(ENVIRONMENT)
    wait("a renewal", lambda: renewal() != before)
    eventually(task.restart)
    expect(task.lines(4), first * 2)
    expect(task.state["Restarts"] <= 1, True)

    files = [region.client.log, region.server.log]
    for folder, names, found in os.walk(region.client.data):
        # These are in memory.
        names[:] = [name for name in names if not os.path.ismount(f"{folder}/{name}")]
        files += [pathlib.Path(folder, name) for name in found]
    texts = {file: file.read_bytes() for file in files if file.is_file()}
    texts["the API"] = json.dumps(region.server.ask("allocations")).encode()
    expect([(place, each) for place, text in texts.items() for each in [*values, token] if each.encode() in text], [])

    # What a reboot does to tasks and to the key.
    region.client.kill()
    for number, words in sorted(processes().items()):
        if "task-supervisor" in words or "sleep 100" in words:
            with contextlib.suppress(ProcessLookupError):
                os.kill(number, signal.SIGKILL)
    for folder in pathlib.Path("/run").glob("nomadd-*"):
        if folder.is_dir():
            shutil.rmtree(folder)
    region.client.start(ENVIRONMENT)
    again = task.lines(6)[4:6]
    expect((again[0], again[1] == first[1]), (first[0], False))
