"""The steps of the suite. Each builds on those before it, and returns how many orders it should have caused."""
import contextlib
import json
import os
import pathlib
import signal

from harness import acme, eventually, expect, expect_in, sandbox, wait

from .site import CHECK, PATIENCE, service, tags

SHOP = "shop.example.com"
TENANT = "tenant.example.com"
SHOP_TAGS = tags(SHOP, "routers.web.entrypoints=web,websecure", "routers.web.tls.certresolver=letsencrypt",
                 "services.web.loadbalancer.server.port=${NOMAD_PORT_http}")


def kill(words, number=signal.SIGKILL):
    found = [pid for pid, line in sandbox.processes().items() if words in line]
    expect(bool(found), True)
    for pid in found:
        # A child with the same command line, as httpd has for each request, may have exited by now.
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def await_lego(site, restarts):
    def has_restarted():
        task = site.issuer()["TaskStates"]["lego"]
        return task["Restarts"] >= restarts and task["State"] == "running"

    wait("lego's restart", has_restarted, PATIENCE)


def aged_pair(site, name):
    """Returns the items of a trusted certificate that has ten days left."""
    base = f"{sandbox.HOME}/aged"
    sandbox.shell(f"faketime -f -80d openssl req -x509 -days 90 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
                  f"-subj /CN=aged -addext subjectAltName=DNS:{name} -keyout {base}.key -out {base}.crt 2>&1")
    site.trust.load_verify_locations(f"{base}.crt")
    return {item: pathlib.Path(f"{base}.{item}").read_text() for item in ("crt", "key")}


def setup(site):
    """One command starts a proxy on each host."""
    expect_in(site.ash.run(site.init), "ash, birch")
    # The host that will be lost must not be the only server.
    if site.issuer()["NodeName"] == "ash":
        site.evict(site.issuer())
    return 0


def troubled_setup(site):
    """init names a taken port, completes an interrupted run, and restarts nothing when it is repeated."""
    expect_in(site.ash.run("nomad ingress status", 1), "nomad ingress init")
    site.birch.run("busybox httpd -p 443")
    site.ash.run(f"{site.init} >init.log 2>&1 &")
    eventually(lambda: site.ask("job/ingress?namespace=ingress"))
    kill("nomad ingress init")
    expect_in(site.ash.run(site.init, 2), "Another program on birch listens on port 443")
    kill("httpd -p 443")
    expect_in(site.ash.run(site.init), "ash, birch")
    before = {each["ID"] for each in site.ask("allocations?namespace=ingress")}
    expect_in(site.ash.run("nomad ingress init -domain example.org=default,tenant"), "share example.org")
    expect_in(site.ash.run("nomad ingress init -domain example.org=", 1), "example.org=default is allowed now")
    site.ash.run("nomad ingress init -domain example.org= -force")
    expect({each["ID"] for each in site.ask("allocations?namespace=ingress")}, before)
    return 0


def first_names(site):
    """Both hosts serve the same certificate, whichever gets the challenge, and HTTP redirects to HTTPS."""
    acme.set_record("add-a", host=TENANT, addresses=[site.birch.address])
    site.deploy("shop", service("shop", SHOP_TAGS, 'provider = "nomad"', CHECK), count=2)
    site.deploy("blog", service("blog", tags(TENANT)), namespace="tenant")
    site.await_served(SHOP)
    site.await_served(TENANT)
    expect(site.get(site.birch, SHOP, "/a?b", is_secure=False)[:2], (301, f"https://{SHOP}/a?b"))
    eventually(lambda: expect_in(site.ash.run("nomad ingress status"), SHOP, "valid"), PATIENCE, 1)
    expect(site.get(site.ash, SHOP, "/api/http/routers")[0], 404)
    for policy in ("viewer", "deployer -namespace default"):
        token = site.ash.run(f"nomad acl token create -name test -policy {policy} -json 2>/dev/null")
        headers = {"X-Nomad-Token": json.loads(token)["SecretID"]}
        files = f"client/fs/ls/{site.issuer()['ID']}"
        for path in ("var/certs/shop_example_com", "var/live/shop_example_com", "var/account", files):
            expect(site.agent.request(f"/v1/{path}?namespace=ingress", headers=headers)[0] in (403, 404), True)
    return 2


def bad_input(site):
    """Each mistake gets its cause, and a tenant reaches neither other names nor challenges nor Traefik's API."""
    acme.set_record("add-a", host="away.example.com", addresses=[sandbox.ADDRESS])
    site.store("certs/broken_example_com", crt="{{ not PEM", key="none")
    site.store("certs/damaged_example_com", crt="AAAA", key="AAAA")
    shop_serial = site.await_served(SHOP)
    site.store("certs/aaa_example_com", **aged_pair(site, SHOP))
    hosts = " || ".join(f"Host(`n{number}.example.com`)" for number in range(500))
    crowd = (service(f"crowd{number}", tags("", "routers.web.rule=${NOMAD_META_x}")) for number in range(20))
    site.deploy("crowd", f'meta {{ x = "{hosts}" }}', *crowd, namespace="stranger")
    site.deploy("bad", *(service(name, tags(f"{name}.example.com")) for name in ("away", "blocked", "broken")))
    site.deploy("outside", service("outside", tags("outside.example.com")), namespace="stranger")
    greedy = [f"routers.web.rule=Host(`{TENANT}`) || PathPrefix(`/`)", "routers.web.priority=1000000000",
              "routers.web.entrypoints=web,websecure"]
    api = ["routers.web.service=api@internal", "middlewares.guard.basicauth.users=a:b"]
    guarded = ["routers.web.entrypoints=http", "routers.web.middlewares=guard@consulcatalog"]
    # Only Traefik notices that this user has no password.
    typo = ["routers.web.entrypoints=web", "routers.web.middlewares=own", "middlewares.own.basicauth.users=nobody"]
    site.deploy(
        "rival", service("thief", tags(SHOP, "routers.web.priority=9999")), service("greedy", tags(TENANT, *greedy)),
        service("api", tags(f"api.{TENANT}", *api)), service("guarded", tags(f"guarded.{TENANT}", *guarded)),
        service("typo", tags(f"typo.{TENANT}", *typo)), namespace="tenant")
    site.await_state("away", "failed", "Point all A and AAAA records")
    site.await_state("blocked", "failed", "The CA has refused the order")
    site.await_state("broken", "broken", "certs/broken_example_com")
    expect_in(site.ash.run("nomad ingress status", 2), "The next attempt is at")
    site.ash.run("nomad job stop -detach bad")
    site.await_state("api", "refused", "does not lead to a service of its own")
    site.await_state("typo", "refused", "Traefik rejects the router (a user of basicauth")
    site.await_state("crowd0", "refused", "more than 100 host names")
    site.ash.run("nomad job stop -detach -namespace stranger crowd")
    for name in ("outside", "thief"):
        site.await_state(name, "refused", "may not use the name")
    site.await_bodies(TENANT, "rival0")
    eventually(lambda: expect(site.get(site.ash, f"guarded.{TENANT}", is_secure=False)[0], 401))
    serial = site.await_served(TENANT)
    site.ash.run(f"nomad ingress renew {TENANT}")
    site.await_served(TENANT, but=serial)
    # A Traefik that starts with the broken entries in the store must serve the others too.
    site.ash.run(f"nomad alloc restart -namespace ingress {site.running('ingress')[0]['ID']} traefik")
    site.await_bodies(SHOP, "shop0", "shop1")
    expect(site.await_served(SHOP), shop_serial)
    return 3


def refused_run(site):
    """plan and run name the tags that take a site offline, also those that only Traefik can judge."""
    def write(*more):
        site.write_job("plain", service("plain", tags("plain.example.com", "routers.web.entrypoints=web", *more)))

    write("routers.web.tls.options=default")
    expect_in(site.ash.run("nomad job plan job.hcl", 1), "the ingress will refuse", "tls.options")
    token = json.loads(site.ash.run("nomad acl token create -name ci -policy deployer -namespace default -json "
                                    "2>/dev/null"))
    expect_in(site.ash.run(f"nomad job run -token {token['SecretID']} job.hcl", 2), "tls.options")
    write("routers.web.middlewares=absent@file")
    expect_in(site.ash.run("nomad job run job.hcl", 2), '"absent@file" does not exist')
    write()
    site.ash.run("nomad job run job.hcl")
    expect([site.get(each, "plain.example.com", is_secure=False)[0] for each in site.hosts], [200, 200])
    return 0


def copied_job(site):
    """A job keeps its rule against a copy while it has no instance, and until it is stopped."""
    plain = tags("plain.example.com", "routers.web.entrypoints=web")

    def await_body(text):
        eventually(lambda: expect_in(site.get(site.ash, "plain.example.com", is_secure=False)[1], text), PATIENCE, 0.5)

    site.deploy("copy", service("plain", plain))
    site.await_state("plain", "refused", "of the job plain has the same rule")
    site.deploy("plain", service("plain", plain), text="updated")
    await_body("updated")
    site.ash.run("nomad job stop -detach plain")
    await_body("copy")
    return 0


def health(site):
    """A failing instance gets no requests, and a canary with its own rule gets only those for that rule."""
    file = site.folder(site.running("shop", "default")[1]) / "main/local/health"
    file.unlink()
    site.await_bodies(SHOP, "shop0")
    file.touch()
    canary = f"canary_tags = {tags('next.example.com', 'routers.web.entrypoints=web')}"
    site.deploy("shop", service("shop", SHOP_TAGS, 'provider = "nomad"', canary, CHECK), count=2, canaries=1,
                text="new")
    eventually(lambda: expect_in(site.get(site.birch, "next.example.com", is_secure=False)[1], "new"), PATIENCE)
    site.await_bodies(SHOP, "shop0", "shop1")
    return 0


def renewal(site):
    """A certificate with ten days left is replaced under load."""
    pair = aged_pair(site, SHOP)
    hold = site.folder(site.issuer()) / "alloc/hold"
    hold.touch()
    first = site.await_served(SHOP)
    with site.load(SHOP, site.hosts):
        site.store("certs/shop_example_com", **pair)
        aged = site.await_served(SHOP, but=first)
        hold.unlink()
        site.await_served(SHOP, but=aged)
    return 1


def outage(site):
    """A certificate that arrives while the server is down and the issuer is killed is stored, and not ordered again."""
    serial = site.await_served(SHOP)
    with site.load(SHOP, site.hosts):
        with site.held_order(SHOP) as spool:
            site.ash.kill()
        wait("lego", lambda: list(spool.glob("*.done")), PATIENCE)
        kill("nomad ingress issuer")
        expect([file for file in spool.iterdir() if b"PRIVATE KEY" in file.read_bytes()], [])
        site.ash.start()
        site.await_served(SHOP, but=serial)
    return 1


def lost_host(site):
    """The issuer's host is lost during an order. Its successor does not repeat that order, and serves a new name."""
    expect(site.issuer()["NodeName"], "birch")
    with site.load(SHOP, [site.ash]):
        with site.held_order(SHOP):
            site.lose(site.birch)
        site.deploy("late", service("late", tags("late.example.com")))
        site.await_served("late.example.com")
        site.await_state("shop", "failed", "its result is unknown")
    return 1


def dns_challenge(site):
    """Two names share a wildcard certificate, and wrong credentials are reported without being quoted."""
    variables = {"HTTPREQ_ENDPOINT": site.pebble.provider, "HTTPREQ_USERNAME": "lego", "HTTPREQ_POLLING_INTERVAL": "1"}
    site.store("dns", **variables, HTTPREQ_PASSWORD="mistaken")
    site.init += f" -domain '*.example.net' -dns httpreq -dns-resolver {site.pebble.resolver} -dns-skip-check"
    site.deploy("wild", service("one", tags("one.example.net")), service("two", tags("two.example.net")))
    site.ash.run(site.init)
    site.await_state("one", "failed", "Check its credentials")
    logs = "".join(file.read_text() for file in site.folder(site.issuer()).glob("alloc/logs/*.0"))
    expect("mistaken" in logs + site.ash.run("nomad ingress status", 2), False)
    details = "nomad exec -namespace ingress -task lego -job certificates cat /secrets/failure.log"
    expect_in(site.ash.run(details), "mistaken")
    # The failed order has registered an account, which lego must forget when the key is replaced.
    site.store("account", key=sandbox.shell("openssl ecparam -name prime256v1 -genkey -noout"))
    await_lego(site, restarts=1)
    site.store("dns", **variables, HTTPREQ_PASSWORD=acme.DNS_PASSWORD)
    await_lego(site, restarts=2)
    site.ash.run("nomad ingress renew one.example.net")
    expect(site.await_served("one.example.net"), site.await_served("two.example.net"))
    return 2


def moved_issuer(site):
    """An issuer that is stopped during an order finishes it, and its successor on the other host stores the result."""
    serial = site.await_served("one.example.net")
    first = site.issuer()
    path = f"allocation/{first['ID']}?namespace=ingress"
    with site.held_order("one.example.net"):
        site.evict(first)
        wait("the issuer's end", lambda: site.ask(path)["TaskStates"]["issuer"]["State"] == "dead")
    site.await_served("one.example.net", but=serial)
    return 1


def stalled_issuer(site):
    """The status is not a success while the issuer hangs, or just after it has crashed."""
    eventually(lambda: site.ash.run("nomad ingress status"), PATIENCE, 1)
    kill("nomad ingress issuer", signal.SIGSTOP)
    site.store("heartbeat", time="1")
    expect_in(site.ash.run("nomad ingress status", 2), "out of date", "unknown")
    kill("nomad ingress issuer")
    eventually(lambda: expect_in(site.ash.run("nomad ingress status", 2), "has ended a moment ago"), PATIENCE, 1)
    return 0


def changed_job(site):
    """The printed file is an ordinary job, and init does not undo a change to it."""
    site.ash.run(f"{site.init} -print certificates | sed 's/attempts = 5/attempts = 6/' | nomad job run -detach -")
    expect_in(site.ash.run(f"{site.init} -domain example.org"), "keeps your changes", "example.org=default")
    site.init += " -domain example.org -email other@example.com"
    expect_in(site.ash.run(site.init, 1), "The job certificates was changed by hand")
    return 0


def stopped_job(site):
    """init does not undo the change to a job that has been stopped either."""
    site.ash.run("nomad job stop -detach -namespace ingress certificates")
    expect_in(site.ash.run(site.init, 1), "was changed by hand and is stopped")
    return 0
