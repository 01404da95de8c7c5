"""One secret makes a secure cluster: under systemd from the same user data, and in the foreground with mistakes."""
import contextlib
import json
import os
import re
import signal
import subprocess
import textwrap

from harness import Steps, eventually, expect, expect_in, host, in_turn, marks, sandbox, wait
from harness.current import CurrentHost
from harness.host import ENVIRONMENT, Host

SERVER = "nomadd --server --bootstrap-expect 3"
STEPS = Steps()
LATER = "env FAKETIME_DONT_FAKE_MONOTONIC=1 faketime -f +120d"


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
                                   stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
    return process, log.read_text


def stop(process):
    # Under faketime, the agent is a child of the process.
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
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
        self.stop(machine)
        if secret:
            give(machine, secret)
            options += " --secret-file cluster.secret"
        self.agents[machine] = launch(machine, f"{SERVER} --retry-join {self.machines[0].address} {options}")
        wait("the agent", lambda: "Log data will stream" in self.agents[machine][1]())

    def start_client(self, machine, clock=""):
        """Starts a client of the first machine, with the secret that it has."""
        self.stop(machine)
        self.agents[machine] = launch(machine, f"{clock} nomadd --client --servers {self.machines[0].address} "
                                               "--secret-file cluster.secret")

    def start_alone(self, machine, options="", clock=""):
        self.stop(machine)
        self.agents[machine] = launch(machine, f"{clock} nomadd --server --bootstrap-expect 1 {options} "
                                               "--secret-file cluster.secret")

    def stop(self, machine):
        if machine in self.agents:
            stop(self.agents.pop(machine)[0])

    def reset(self):
        for process, _ in self.agents.values():
            stop(process)
        self.agents = {}
        for machine in self.machines:
            machine.run("rm -rf /var/lib/nomadd /root/*; find /etc/nomadd.d -mindepth 1 -delete")
        return self.machines


def copy_disk(source, target):
    target.run("rm -rf /var/lib/nomadd; find /etc/nomadd.d -mindepth 1 -delete")
    sandbox.shell(f"""cp -a {source.data} {target.data} && cp -a {source.config}/. {target.config}
        cp -a {source.root}/cluster.secret {target.root}""")


def key_of(machine):
    return machine.run("nomadd rotate-ca --show-key").strip()


def ready_keys(server):
    nodes = [server.api(f"/v1/node/{node['ID']}") for node in server.api("/v1/nodes") if node["Status"] == "ready"]
    return {node["Links"]["nomadd.key"] for node in nodes}


def private_network(machine):
    return re.search(r'private_network = "(.*)"', machine.run("cat /etc/nomadd.d/options.hcl"))[1]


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
    alpha, _, gamma = site.machines
    site.agents[alpha][0].send_signal(signal.SIGHUP)
    await_words(alpha, "nomad status", "needs a restart", "alpha, beta and gamma")
    expect_in(site.agents[alpha][1](), "needs a restart")
    for machine in site.machines:
        site.start(machine, None)
    for machine in site.machines:
        machine.await_state()
        expect_in(machine.run("NOMAD_TOKEN=' ' nomad var get kept", 1), "Permission denied")
        expect(private_network(machine), "off")
    expect("needs a restart" in alpha.attempt("nomad status")[1], False)

    # A replacement has only the secret, and must not bring the private network that would close the tasks' ports.
    site.stop(gamma)
    gamma.run("rm -rf /var/lib/nomadd; find /etc/nomadd.d -mindepth 1 ! -name cluster.secret -delete")
    site.start(gamma, None)
    eventually(lambda: expect(private_network(gamma), "off"))
    gamma.await_state()


@STEPS.add
def servers_from_an_image_in_which_the_agent_has_run_form_a_cluster(site):
    alpha, beta, gamma = site.reset()
    site.start(gamma, site.secret)
    site.stop(gamma)
    for machine in alpha, beta:
        copy_disk(gamma, machine)
    for machine in site.machines:
        site.start(machine, None, "--secret-file cluster.secret")
    alpha.await_cluster(site.machines)
    expect(len({key_of(machine) for machine in site.machines}), 3)


@STEPS.add
def a_server_from_the_image_of_a_running_member_joins_as_a_new_one(site):
    alpha, beta, gamma = site.reset()
    for machine in site.machines:
        site.start(machine, site.secret)
    alpha.await_cluster(site.machines)
    alpha.run("nomad var put kept a=b")
    for machine in beta, gamma:
        site.stop(machine)
    copy_disk(beta, gamma)
    site.start(beta, None, "--secret-file cluster.secret")
    eventually(lambda: beta.run("nomad var get kept"))
    site.start(gamma, None, "--secret-file cluster.secret")
    alpha.await_cluster(site.machines)
    eventually(lambda: gamma.run("nomad var get kept"))
    expect(len({key_of(machine) for machine in site.machines}), 3)
    expect(len({each["ID"] for each in alpha.api("/v1/operator/raft/configuration")["Servers"]}), 3)


@STEPS.add
def copies_of_a_client_get_keys_of_their_own_unless_it_is_banned(site):
    server, original, copy = site.reset()
    give(server, site.secret)
    give(original, server.run("nomadd secret --client --secret-file cluster.secret"))
    site.start_alone(server)
    site.start_client(original)
    server.await_cluster([server], [original])
    own_id = copy.run("cat /etc/machine-id")
    for machine_id in own_id, original.run("cat /etc/machine-id"):
        site.stop(copy)
        copy_disk(original, copy)
        copy.run("cat >/etc/machine-id", answer=machine_id)
        site.start_client(copy)
        eventually(lambda: expect(len(ready_keys(server) & {key_of(original), key_of(copy)}), 2), 90)

    server.run(f"nomad var put nomadd/banned/{key_of(original)} reason=stolen")
    site.stop(copy)
    copy_disk(original, copy)
    copy.run("cat >/etc/machine-id", answer=own_id)
    site.start_client(copy)
    wait("the ban", lambda: "is banned" in site.agents[copy][1]().partition("Log data will stream")[2])
    expect(key_of(copy), key_of(original))


@STEPS.add
def a_client_that_was_off_for_four_months_enrols_again(site):
    server, client, _ = site.reset()
    give(server, site.secret)
    give(client, server.run("nomadd secret --client --secret-file cluster.secret"))
    site.start_alone(server)
    site.start_client(client)
    server.await_cluster([server], [client])
    key = key_of(client)
    site.stop(client)
    site.start_alone(server, clock=LATER)
    site.start_client(client, LATER)
    wait("the registration", lambda: "node registration complete" in site.agents[client][1](), 90)
    expect((key_of(client), "join-token" in site.agents[server][1]()), (key, False))


@STEPS.add
def a_new_secret_admits_hosts_and_all_regions_keep_one_token(site):
    east, west, late = site.reset()
    for machine in east, west:
        give(machine, site.secret)
    site.start_alone(east, "--region east")
    site.start_alone(west, f"--region west --retry-join {east.address}")

    def try_both_regions():
        for machine, other in (east, "west"), (west, "east"):
            machine.ask(f"nomad acl token list -region {other}")
    try_both_regions()
    first = re.search(r"NOMAD_TOKEN=(\S+)", east.run("nomadd env"))[1]
    give(east, site.other, "new.secret")
    east.run("nomadd secret --client --secret-file new.secret >client.secret")
    for name, refusal in ("cluster.secret", "has this secret already"), ("client.secret", "a client's secret"):
        expect_in(east.run(f"nomadd rotate-ca --yes --secret-file {name}", 1), refusal)
    east.run("nomadd rotate-ca --yes --prepare --secret-file new.secret")
    expect_in(east.run("nomadd rotate-ca --yes"), "The new secret admits hosts")
    try_both_regions()
    for machine in east, west:
        machine.run(f"NOMAD_TOKEN={first} nomad job status", 1)
    expect_in(west.run("nomadd rotate-ca --yes --secret-file cluster.secret", 1), "has ended the secret")
    # A run that has ended before the gossip key was replaced leaves the servers with another one.
    east.run("key=$(head -c 32 /dev/urandom | base64); nomad operator keyring -install $key; "
             "nomad operator keyring -use $key")
    expect_in(east.run("nomadd rotate-ca --yes --secret-file new.secret"), "Only its gossip key is missing")

    site.start(late, site.secret, "--region east")
    await_words(late, "nomad status", "rotate-ca")
    site.start(late, site.other, "--region east")
    late.await_cluster([east, late])
    site.stop(late)
    late.run("rm -rf /var/lib/nomadd; find /etc/nomadd.d -mindepth 1 -delete")
    give(late, (east.root / "client.secret").read_text())
    site.agents[late] = launch(
        late, f"nomadd --client --region west --servers {west.address} --secret-file cluster.secret")
    west.await_cluster([west], [late])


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
@marks.lasts(3)
def test_mistakes_with_a_secret(options):
    host.prepare(options.bin)
    in_turn(STEPS, Site())
