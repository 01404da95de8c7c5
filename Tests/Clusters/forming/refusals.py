"""A host that cannot join and the server that turns it away both name the cause, and `nomad` works on each."""
from forming.secret import SERVER, Site, await_words, give, launch, stop
from harness import Steps, expect, expect_in, host, in_turn, marks

STEPS = Steps()
ALONE = "nomadd --server --bootstrap-expect 1 --secret-file cluster.secret"
# faketime stays as the parent of the agent, which must end with it.
BEHIND = "env FAKETIME_DONT_FAKE_MONOTONIC=1 faketime -m -f -2h setpriv --pdeathsig KILL"


def start(site, machine, secret, command):
    """Returns a function that reads the agent's output."""
    if machine in site.agents:
        stop(site.agents.pop(machine)[0])
    give(machine, secret)
    site.agents[machine] = launch(machine, command)
    return site.agents[machine][1]


@STEPS.add
def clients_with_a_wrong_clock_region_or_secret(site):
    alpha, beta, gamma = site.reset()
    # With a file of the operator's there, the agent keeps its own elsewhere.
    for machine in alpha, beta:
        (machine.config / "other.hcl").write_text('datacenter = "elsewhere"\n')
    start(site, alpha, site.secret, f"{ALONE} --region eu")
    await_words(alpha, "nomad status", "There is no host yet")
    expect_in(alpha.run('eval "$(nomadd env)"; nomad acl token self'), "management")
    client = f"nomadd --client --servers {alpha.address}"
    joiner = f"{client} --secret-file cluster.secret"

    start(site, gamma, "", f"{client} --region eu")
    await_words(alpha, "nomad status", f"turns away {gamma.address}. Such a host has no secret")
    for secret, command, there, here in (
            (site.other, f"{joiner} --region eu", "has another secret", "has another secret"),
            (site.secret, joiner, 'its region is "global", and this server\'s is "eu"', "use --region eu"),
            (site.secret, f"{BEHIND} {joiner} --region eu", "not valid by the clock", "compare the clocks")):
        output = start(site, beta, secret, command)
        await_words(alpha, "nomad status", beta.address, gamma.address, there)
        await_words(beta, "nomad status", "This client cannot join", here)
        expect_in(beta.run("nomadd env"), here)
    expect((output().count("cannot join"), "another secret" in output()), (1, False))

    stop(site.agents.pop(beta)[0])
    expect_in(beta.run("nomad status", 1), "No agent listens")
    start(site, beta, site.secret, f"{joiner} --region eu")
    alpha.await_cluster([alpha], [beta])
    expect(f"turns away {beta.address}" in alpha.run("nomad status"), False)
    await_words(beta, "nomad node status", "Permission denied")


@STEPS.add
def a_new_server_with_a_wrong_clock(site):
    machines = site.reset()
    command = f"{SERVER} --retry-join {machines[0].address} --secret-file cluster.secret"
    for machine in machines:
        start(site, machine, site.secret, f"{BEHIND} {command}" if machine is machines[2] else command)
    for machine in machines:
        await_words(machine, "nomad status", "not valid by the clock")
        expect("--advertise" in machine.attempt("nomad status")[1], False)


@STEPS.add
def each_server_with_another_secret_is_listed(site):
    alpha, beta, gamma = site.reset()
    for machine, secret in (alpha, site.secret), (beta, site.other), (gamma, site.other):
        site.start(machine, secret)
    await_words(alpha, "nomad status", *(f"{each.address} has tried to join with another" for each in (beta, gamma)))


@STEPS.add
def a_new_cluster_that_turns_away_the_clients_of_a_former_one(site):
    alpha, beta, _ = site.reset()
    start(site, alpha, site.secret, ALONE)
    start(site, beta, site.secret, f"nomadd --client --servers {alpha.address} --secret-file cluster.secret")
    alpha.await_cluster([alpha], [beta])
    stop(site.agents.pop(alpha)[0])
    alpha.run("rm -rf /var/lib/nomadd; find /etc/nomadd.d -mindepth 1 -delete")
    start(site, alpha, site.other, ALONE)
    await_words(alpha, "nomad status", f"turns away {beta.address}", "former cluster", "nomadd rebuild")
    expect("There is no host yet" in alpha.attempt("nomad status")[1], False)


@marks.root
@marks.lasts(1)
def test_hosts_that_are_turned_away(options):
    host.prepare(options.bin)
    in_turn(STEPS, Site())
