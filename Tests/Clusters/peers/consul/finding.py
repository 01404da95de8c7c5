"""Clients that are told of one Consul in different ways. It has ACLs, a socket, and TLS with client certificates."""
import base64
import contextlib
import pathlib
import signal
import socket

from harness import Agent, Failure, Steps, eventually, expect, expect_in, fetch, marks, sandbox, side_by_side, wait
from harness.consul import Consul
from harness.issuer import openssl
from harness.proxy import Proxy

from .site import CLIENT, ENVIRONMENT, Site, template

# Not the default port, so that no client finds Consul by chance.
PLAIN = {"CONSUL_HTTP_ADDR": "127.0.0.1:8510"}

STEPS = Steps()


def start_client(site, number, block="", shares_token=True, **variables):
    """Starts a client and a job of the same name that only it may run, and returns that name."""
    name = f"client-{number}"
    # The tasks of all clients listen on one host.
    ports = f"min_dynamic_port = 2{number}00\nmax_dynamic_port = 2{number}99"
    settings = f"consul {{\n{block}\n}}\n" + CLIENT % f'servers = ["{site.agent.address}:4647"]\n{ports}'
    settings += "telemetry { prometheus_metrics = true }\n"
    if shares_token:
        settings += "client { template { use_client_consul_token = true } }\n"
    address = f"127.0.0.{number}"
    settings += f'advertise {{ http = "{address}"  rpc = "{address}"  serf = "{address}" }}'
    site.clients[name] = Agent(site.agent.program, name, address, settings).start(ENVIRONMENT | variables)
    eventually(lambda: site.attributes(name))
    return name


def run_on(site, name, **options):
    site.run(name, group=f'constraint {{\nattribute = "${{node.unique.name}}"\nvalue = "{name}"\n}}', **options)


def expect_use(site, name):
    run_on(site, name, task=template('{{ key "word" }}'))
    site.await_deployment(name)
    eventually(lambda: expect(len(site.consul.healthy(name)), 1))
    expect([each.read_text() for each in site.clients[name].data.glob("alloc/*/t/local/f")], ["found"])


def expect_no_services(site, name, reason):
    eventually(lambda: expect_in(site.clients[name].log.read_text(), reason))
    expect(site.attributes(name).get("consul.version"), "0.0.0+unavailable")
    run_on(site, name)
    failed = wait("a failed placement", lambda: [
        each["FailedTGAllocs"] for each in site.ask(f"job/{name}/evaluations") if each.get("FailedTGAllocs")])
    expect_in(str(failed), "consul.version")
    expect(site.allocations(name), [])


@STEPS.add
def by_a_host_name(site):
    expect_use(site, start_client(site, 11, 'address = "localhost:8510"\ntoken = "root"'))


@STEPS.add
def a_template_does_not_get_the_token_unasked(site):
    name = start_client(site, 30, 'token = "root"', shares_token=False, **PLAIN)
    run_on(site, name, task=template('{{ key "word" }}'))
    site.await_events(name, "use_client_consul_token = true")


@STEPS.add
def by_a_socket_and_a_token_file(site):
    file = pathlib.Path(sandbox.HOME, "token")
    file.write_text("root\n")
    expect_use(site, start_client(site, 12, f'address = "unix://{sandbox.HOME}/consul.sock"',
                                  CONSUL_HTTP_TOKEN_FILE=str(file)))


@STEPS.add
def with_tls_from_the_configuration(site):
    expect_use(site, start_client(site, 13, f"""address = "localhost:8501"
        ssl = true
        token = "root"
        ca_file = "{site.certificate}"
        cert_file = "{site.certificate}"
        key_file = "{site.key}" """))


@STEPS.add
def with_tls_from_the_environment(site):
    expect_use(site, start_client(
        site, 14, CONSUL_HTTP_ADDR="https://127.0.0.1:8501", CONSUL_HTTP_TOKEN="root", CONSUL_CACERT=site.certificate,
        CONSUL_CLIENT_CERT=site.certificate, CONSUL_CLIENT_KEY=site.key, CONSUL_TLS_SERVER_NAME="localhost"))


@STEPS.add
def through_a_proxy(site):
    proxy = Proxy()
    block = 'address = "consul.invalid:8510"\ntoken = "root"'
    expect_use(site, start_client(site, 18, block, HTTP_PROXY=proxy.address))
    expect_in(proxy.heads[0], "GET http://consul.invalid:8510/v1/agent/")


@STEPS.add
def through_the_tunnel_of_a_proxy_with_a_password(site):
    proxy = Proxy()
    expect_use(site, start_client(
        site, 19, CONSUL_HTTP_ADDR="https://consul.invalid:8501", CONSUL_HTTP_TOKEN="root",
        CONSUL_CACERT=site.certificate, CONSUL_CLIENT_CERT=site.certificate, CONSUL_CLIENT_KEY=site.key,
        CONSUL_TLS_SERVER_NAME="localhost", https_proxy=f"http://me:a%40b@{proxy.address}"))
    expect_in(proxy.heads[0], "CONNECT consul.invalid:8501 ", base64.b64encode(b"me:a@b").decode())
    expect([head for head in proxy.heads if "X-Consul-Token" in head], [])


@STEPS.add
def a_client_whose_consul_is_silent_takes_no_services_from_the_start(site):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        name = start_client(site, 20, f'address = "127.0.0.1:{silent.getsockname()[1]}"')
        # The node has just become ready, and its first call takes five seconds to fail.
        expect(site.attributes(name).get("consul.version"), "0.0.0+unavailable")
        expect_no_services(site, name, "deadline exceeded")


@STEPS.add
def a_client_waits_for_consul_as_long_as_it_is_told(site):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(90)
        start_client(site, 21, f'address = "127.0.0.1:{silent.getsockname()[1]}"\ntimeout = "1h"')
        with silent.accept()[0] as call, contextlib.suppress(TimeoutError):
            # By default the client hangs up after five seconds.
            call.settimeout(7)
            raise Failure(f"the client has given up on {call.makefile().read()!r}")


@STEPS.add
def a_client_that_does_not_trust_its_consul_takes_no_services(site):
    name = start_client(site, 15, f"""address = "https://localhost:8501"
        cert_file = "{site.certificate}"
        key_file = "{site.key}" """)
    expect_no_services(site, name, "tls: ")


@STEPS.add
def a_client_with_an_unknown_token_takes_no_services(site):
    expect_no_services(site, start_client(site, 16, 'token = "unknown"', **PLAIN), "ACL not found")


@STEPS.add
def a_token_that_may_only_read_fails_the_deployment(site):
    site.consul.ask("acl/policy", {"Name": "read", "Rules": 'service_prefix "" { policy = "read" }'})
    token = site.consul.ask("acl/token", {"Policies": [{"Name": "read"}]})["SecretID"]
    name = start_client(site, 17, f'token = "{token}"', **PLAIN)
    run_on(site, name, deadline="10s")
    site.await_deployment(name, "failed")
    site.await_events(name, "Consul has refused", "Permission denied")


@STEPS.add
def a_token_that_may_not_read_nodes_can_deploy(site):
    rules = 'service_prefix "" { policy = "write" }\nagent_prefix "" { policy = "read" }'
    site.consul.ask("acl/policy", {"Name": "services", "Rules": rules})
    token = site.consul.ask("acl/token", {"Policies": [{"Name": "services"}]})["SecretID"]
    name = start_client(site, 22, f'token = "{token}"', **PLAIN)
    run_on(site, name)
    site.await_deployment(name)
    expect(len(site.consul.instances(name)), 1)


@STEPS.add
def a_service_leaves_the_catalog_after_its_first_token_was_deleted(site):
    first = site.consul.ask("acl/token", {"Policies": [{"Name": "global-management"}]})
    file = pathlib.Path(sandbox.HOME, "rotated-token")
    file.write_text(first["SecretID"])
    name = start_client(site, 23, f'token_file = "{file}"', **PLAIN)
    expect_use(site, name)
    client = site.clients[name]
    file.write_text("root")
    client.process.send_signal(signal.SIGHUP)

    def registrations():
        lines = fetch(f"{client.url}/v1/metrics?format=prometheus").splitlines()
        return sum(int(line.split()[-1]) for line in lines if line.startswith("nomad_client_consul_service_reg"))

    wait("the second registration", lambda: registrations() >= 2)
    fetch(f"{site.consul.url}/v1/acl/token/{first['AccessorID']}", method="DELETE", headers={"X-Consul-Token": "root"})
    site.ask(f"job/{name}", method="DELETE")
    eventually(lambda: expect(site.consul.instances(name), []))


@marks.peers("consul")
@marks.lasts(2)
def test_finding(options):
    certificate, key = f"{sandbox.HOME}/consul.pem", f"{sandbox.HOME}/consul-key.pem"
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=consul",
            "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate)
    consul = Consul(options.consul, {
        "acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": "root", "agent": "root"}},
        "addresses": {"http": f"127.0.0.1 unix://{sandbox.HOME}/consul.sock"},
        "ports": {"http": 8510, "https": 8501},
        "ca_file": certificate, "cert_file": certificate, "key_file": key, "verify_incoming_https": True}, "root")
    consul.ask("kv/word", "found")
    site = Site([options.nomadd], consul)
    site.certificate, site.key, site.clients = certificate, key, {}
    side_by_side(STEPS, site)
