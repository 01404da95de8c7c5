"""One secret makes a secure cluster: under systemd from the same user data, and in the foreground with mistakes."""
import json
import re
import subprocess
import textwrap

from harness import Steps, eventually, expect, expect_in, host, in_turn, marks, sandbox, wait
from harness.current import CurrentHost
from harness.host import ENVIRONMENT, Host

SERVER = "nomadd --server --bootstrap-expect 3"
STEPS = Steps()


def make_public(machine):
    """Leaves the machine with a public address alone."""
    machine.address = "203.0.113." + machine.address.rpartition(".")[2]
    machine.run(f"""ip address flush dev eth0 && ip address add {machine.address}/24 dev eth0
        ip route add default via 203.0.113.254""")
    return machine


def user_data(secret, known):
    """The commands of deploy/cloud-init.yaml that follow the installation of the package."""
    script = textwrap.dedent((sandbox.ROOT / "deploy/cloud-init.yaml").read_text().partition("  - |\n")[2])
    return script.partition("sh /root/install.sh\n")[2].replace("<secret>", secret).replace("<known-address>", known)


def launch(machine, command):
    """Starts an agent in the foreground, and returns its process and a function that reads its output."""
    log = machine.root / f"agent-{len(list(machine.root.glob('*.log')))}.log"
    with open(log, "w") as output:
        process = subprocess.Popen([*machine.enter(), "sh", "-c", f"cd /root && exec {command}"], env=ENVIRONMENT,
                                   stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    return process, log.read_text


def stop(process):
    process.kill()
    process.wait()


def give(machine, secret, name="cluster.secret"):
    (machine.root / name).write_text(secret)
    (machine.root / name).chmod(0o600)


def try_from_outside(stranger, server):
    """The ordinary commands, without any secret."""
    url = f"https://{server.address}:4646"
    for command in ("job status", "var put planted a=b", "acl bootstrap", "operator snapshot save taken"):
        status, output = stranger.attempt(f"NOMAD_ADDR={url} NOMAD_SKIP_VERIFY=1 nomad {command}")
        expect((command, status, "sleeper" in output, "Secret ID" in output), (command, 1, False, False))
    for role, refusal in ((f"--server --retry-join {server.address}", "cluster.secret"),
                          (f"--client --servers {server.address}", "demands TLS")):
        process, log = launch(stranger, f"nomadd {role} --data-dir /root/{role[2:8]}")
        wait("the stranger's refusal", lambda: refusal in log())
        stop(process)


@marks.core
@marks.root
@marks.peers("current_host")
@marks.lasts(3)
def test_three_servers_from_the_same_user_data(options):
    host.prepare(options.bin)
    *servers, client = [make_public(CurrentHost(name)) for name in ("known", "second", "third", "worker")]
    stranger, known = make_public(Host("stranger")), servers[0]
    secret = stranger.run("nomadd secret").strip()
    give(stranger, secret)
    derived = stranger.run("nomadd secret --client --secret-file cluster.secret; rm cluster.secret").strip()

    example = (sandbox.ROOT / "deploy/examples/client.hcl").read_text()
    (client.config / "client.hcl").write_text(example.replace("<known-address>", known.address))
    client.run("install -m 600 /dev/stdin /etc/nomadd.d/cluster.secret; systemctl start nomadd", answer=derived)
    expect_in(client.run("systemctl status nomadd"), "Waiting for a server")
    for server in servers[:0:-1]:
        server.run(user_data(secret, known.address))
    # The ACLs are closed before there is a leader too.
    forming = servers[1].attempt("nomad status")[1]
    expect(("of 3" in forming, "reaches every job" in forming), (True, False))
    expect(servers[1].attempt("NOMAD_TOKEN=' ' nomad acl bootstrap")[0], 1)
    known.run(user_data(secret, known.address))
    known.await_cluster(servers, [client])
    tasks = servers[2].run_job("sleeper", 8641, 1)
    for server in servers:
        expect_in(server.run('eval "$(nomadd env)"; nomad acl token self'), "management")
        expect(server.run("ps -o user= -C nomadd").split(), ["nomadd"])
    expect_in(client.run("nomad node status", 1), "Permission denied")
    expect(known.api(f"/v1/node/{known.api('/v1/nodes')[0]['ID']}")["TLSEnabled"], True)
    expect(known.api("/v1/agent/self")["stats"]["serf"]["encrypted"], "true")
    expect_in(client.run("cat /etc/nomadd.d/options.hcl"), 'private_network = "10.')

    try_from_outside(stranger, known)
    known.await_cluster(servers, [client])
    expect(len(known.api("/v1/agent/members")["Members"]), 3)

    known.run("mkdir /root/report && nomad operator debug -duration 1s -output /root/report")
    report = known.run("find /root/report -type f -exec zcat -f {} + | tr -cd [:print:]")
    expect_in(report, known.address)
    for machine in [*servers, client]:
        seen = machine.journal.read_text() + machine.run("ps axeww") + report
        expect((secret[6:] in seen, derived[6:] in seen), (False, False))

    first = re.search(r"NOMAD_TOKEN=(\S+)", known.run("nomadd env"))[1]
    keys = known.run("nomad operator keyring -list")
    expect_in(servers[1].run("nomadd rotate-ca --yes"), "has no power any more", "nomadd join-token")
    for server in servers:
        server.run(f"NOMAD_TOKEN={first} nomad job status", 1)
        expect_in(server.ask("nomad job status"), "sleeper")
    expect(set(re.findall(r"\S{43}=", keys)) & set(known.run("nomad operator keyring -list").split()), set())
    # The file that has lost its power does not keep a host from starting.
    for machine in known, client:
        machine.run("systemctl restart nomadd")
        expect_in(machine.journal.read_text(), "is not used")
    for role, text, refusal in ((f"--client --servers {known.address}", derived, "rotate-ca"),
                                (f"--server --retry-join {known.address}", secret, "another secret")):
        give(stranger, text)
        process, log = launch(stranger, f"nomadd {role} --secret-file cluster.secret --data-dir /root/late{role[2:8]}")
        wait("the refusal of the former secret", lambda: refusal in log())
        stop(process)
    stranger.run("rm -rf /etc/nomadd.d/[!t]* /etc/nomadd.d/tls")
    stranger.join(known.token("client"))
    known.await_cluster(servers, [client, stranger])
    expect(tasks <= host.sleepers(8641), True)


class Site:
    """Each step gets empty machines."""

    def __init__(self):
        self.machines = [Host(name) for name in ("alpha", "beta", "gamma")]
        self.secret, self.other = (self.machines[0].run("nomadd secret").strip() for _ in range(2))
        self.agents = {}

    def start(self, machine, secret, options=""):
        if machine in self.agents:
            stop(self.agents[machine][0])
        if secret:
            give(machine, secret)
            options += " --secret-file cluster.secret"
        self.agents[machine] = launch(machine, f"{SERVER} --retry-join {self.machines[0].address} {options}")
        wait("the agent", lambda: "Log data will stream" in self.agents[machine][1]())

    def reset(self):
        for process, _ in self.agents.values():
            stop(process)
        self.agents = {}
        for machine in self.machines:
            machine.run("rm -rf /var/lib/nomadd /root/*; find /etc/nomadd.d -mindepth 1 -delete")
        return self.machines


def await_words(machine, command, *words):
    eventually(lambda: expect_in(" ".join(machine.attempt(command)[1].split()), *words))


@STEPS.add
def a_secret_that_cannot_be_used_is_refused_by_name(site):
    alpha = site.reset()[0]
    give(alpha, site.secret)
    derived = alpha.run("nomadd secret --client --secret-file cluster.secret")
    for text, reason in ((site.secret[:-3], "cut short"), ("", "empty"), (derived, "a client's secret"),
                         (site.secret[:20] + site.secret[20:].swapcase(), "was changed")):
        give(alpha, text)
        output = alpha.run(f"{SERVER} --secret-file cluster.secret", 1)
        expect_in(output, "/root/cluster.secret", reason)
        expect(site.secret[6:20] in output or derived[6:20] in output, False)
    give(alpha, site.secret)
    expect_in(alpha.run(f"chmod 644 cluster.secret; {SERVER} --secret-file cluster.secret", 1), "chmod 600")
    expect_in(alpha.run(f"{SERVER} --secret-file absent", 1), "/root/absent")
    expect(site.secret in alpha.run(f"{SERVER} --secret-file {site.secret}", 1), False)
    expect(alpha.run("ls -A /etc/nomadd.d; ls -A /var/lib/nomadd 2>/dev/null || true"), "")
    expect(alpha.run("umask 022; nomadd secret >new; stat -c %a new"), "600\n")


@STEPS.add
def a_host_with_another_secret_or_none_is_named_and_can_be_corrected(site):
    alpha, beta, gamma = site.reset()
    site.start(alpha, site.secret)
    site.start(beta, f"\ufeff{site.secret}\r\n")
    site.start(gamma, None)
    await_words(gamma, "nomad status", "the same cluster.secret")
    await_words(alpha, "nomad status", f"{gamma.address} has tried to join with no secret")
    site.start(gamma, site.other)
    await_words(gamma, "nomad status", "another secret")
    await_words(alpha, "nomad status", f"{gamma.address} has tried to join with another secret")
    site.start(gamma, site.secret)
    gamma.await_cluster(site.machines)

    # A member needs the secret no more, and keeps its cluster if it is given another by mistake.
    site.start(beta, None)
    site.start(gamma, site.other)
    expect_in(site.agents[gamma][1](), "is not used")
    beta.await_cluster(site.machines)


@STEPS.add
def an_open_cluster_keeps_its_state_when_it_gets_a_secret(site):
    for machine in site.reset():
        site.start(machine, None)
    site.machines[0].ask("nomad var put -force kept value=precious")
    for machine in site.machines:
        machine.run("install -m 600 /dev/stdin /etc/nomadd.d/cluster.secret", answer=site.secret)
        site.start(machine, None)
    for machine in site.machines:
        machine.await_state()
        expect_in(machine.run("NOMAD_TOKEN=' ' nomad var get kept", 1), "Permission denied")


@STEPS.add
def two_clusters_with_the_same_secret_never_merge(site):
    alpha, beta, _ = site.reset()
    for machine in alpha, beta:
        give(machine, site.secret)
        site.agents[machine] = launch(machine, "nomadd --server --bootstrap-expect 1 --secret-file cluster.secret")
        machine.ask(f"nomad var put -force owner name={machine.name}")
    expect_in(beta.run(f"nomad server join {alpha.address}", 1), "cluster")
    for machine in alpha, beta:
        expect(machine.voters(), [machine.address])
        expect(json.loads(machine.run("nomad var get -out json owner"))["Items"], {"name": machine.name})


@STEPS.add
def servers_that_advertise_one_address_say_so(site):
    for address, words in (("127.0.1.1", "the same loopback address"), ("10.0.2.15", "the same address")):
        for machine in site.reset():
            machine.run("ip address replace 10.0.2.15/32 dev lo")
            site.start(machine, None, f"--advertise {address}")
        for command in "nomad status", "nomad operator quorum":
            await_words(site.machines[1], command, f"advertise {words}", "--advertise")


@STEPS.add
def a_server_that_is_alone_names_the_address_that_is_silent(site):
    beta = site.reset()[1]
    site.start(beta, site.secret)
    await_words(beta, "nomad status", "Joining fails", site.machines[0].address)


@STEPS.add
def servers_that_meet_at_public_addresses_need_no_common_private_network(site):
    machines = site.reset()
    for number, machine in enumerate(machines, 1):
        make_public(machine).run(f"ip address add 10.{number}.0.5/16 dev eth0")
    for machine in reversed(machines):
        site.start(machine, site.secret)
    machines[0].await_cluster(machines)
    expect({member["Addr"] for member in machines[0].api("/v1/agent/members")["Members"]},
           {machine.address for machine in machines})


@marks.root
@marks.lasts(2)
def test_mistakes_with_a_secret(options):
    host.prepare(options.bin)
    in_turn(STEPS, Site())
