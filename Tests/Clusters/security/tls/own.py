"""nomadd alone."""
import concurrent.futures
import contextlib
import dataclasses
import pathlib
import re
import socket
import ssl

from harness import Agent, Authority, Steps, eventually, expect, expect_in, request, shell
from harness.certificates import Certificate

PARTS = Steps()


def dial(server, context):
    """A connection to the RPC port, after the first byte and the handshake."""
    connection = socket.create_connection((server.address, 4647), timeout=10)
    connection.sendall(b"\x04")
    return context.wrap_socket(connection)


def ping(connection):
    """Pings a new yamux session. Returns "answered", "closed", or the alert."""
    try:
        connection.sendall(bytes([6, 0, 2, 0, 1]) + bytes(8))
        return "answered" if connection.recv(12) else "closed"
    except ssl.SSLError as error:
        return error.reason
    except ConnectionError:
        return "closed"


@PARTS.add
def refusals(site):
    authority, foreign = site.make_authority(), Authority([site.command], "foreign")
    own = authority.issue("server")
    server = site.server("server").secure(own).start()
    site.formed([server])
    stranger = dataclasses.replace(foreign.issue("client"), ca=authority.file)
    anonymous = ssl.create_default_context(cafile=authority.file)
    anonymous.check_hostname = False

    with site.check("the RPC port takes the region's clients and all servers, and tells the others why not"):
        for certificate in (authority.issue("client"), authority.issue("server", "west")):
            expect(ping(dial(server, certificate.context())), "answered")
        for certificate in (authority.issue("client", "west"), site.user):
            expect(ping(dial(server, certificate.context())), "SSLV3_ALERT_BAD_CERTIFICATE")
        server.logs("invalid role or region", "client.west.nomad", "10.0.0.254:", "remedy")
        expect(ping(dial(server, stranger.context())), "TLSV1_ALERT_UNKNOWN_CA")
        server.logs("untrusted certificate", "unknown CA", "tls.ca_file")
        expect(ping(dial(server, anonymous)), "TLSV13_ALERT_CERTIFICATE_REQUIRED")
        expect(ping(socket.create_connection((server.address, 4647))), "closed")
        server.logs("non-TLS connection", "rpc_upgrade_mode")
    with site.check("TLS 1.2 works too"):
        context = authority.issue("client").context()
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        expect(ping(dial(server, context)), "answered")
    with site.check("a client's certificate does not get to Raft"):
        connection = dial(server, authority.issue("client").context())
        connection.sendall(b"\x02")
        expect(connection.recv(1), b"")
        server.logs("refusing Raft", "client.global.nomad")
    with site.check("HTTPS wants a certificate, and the command says what is missing"):
        expect(request(f"http://{server.address}:4646/")[0], 400)
        name = ["-tls-server-name", "server.global.nomad"]
        for words, sentence in [
            ([], "NOMAD_CACERT"), (["-ca-cert", authority.file], "NOMAD_TLS_SERVER_NAME"),
            (["-ca-cert", authority.file, *name], "NOMAD_CLIENT_CERT"), ([*stranger.flags, *name], "unknown CA"),
            (["-address", f"http://{server.address}:4646"], "to https://"),
            ([*site.user.flags[:4], "-client-key", own.key], "is not the key of"),
        ]:
            expect_in(server.run(site.command, ["server", "members", *words], status=1), sentence)
        for words in (["-ca-path", str(authority.folder), *name], ["-tls-skip-verify"]):
            expect_in(server.run(site.command, ["server", "members", *site.user.flags[2:], *words]), "alive")
    with site.check("clients say why they do not get in"):
        site.client("plain", server).start().logs("demands TLS", "tls.rpc")
        site.client("stranger", server).secure(stranger).start().logs("refused our certificate", "tls.cert_file")
        site.client("doubter", server).secure(foreign.issue("client")).start().logs("unknown CA", "tls.ca_file")
        expect(server.ask("nodes"), [])
    with site.check("an agent does not start with a key that does not fit, or without its files"):
        for name, changes, sentence in [
            ("misfit", {"key_file": stranger.key}, f"{stranger.key} is not the key of the first certificate"),
            ("missing", {"ca_file": "/nowhere"}, "tls.ca_file /nowhere: there is no such file"),
        ]:
            agent = site.server(name).secure(own, **changes).start()
            expect(agent.process.wait(20), 1)
            agent.logs(sentence)


@PARTS.add
def reload(site):
    authority = site.make_authority()
    server = site.server("server").secure(authority.issue("server")).start()
    site.formed([server])
    context = authority.issue("client").context()

    def shown():
        return ssl.DER_cert_to_PEM_cert(dial(server, context).getpeercert(binary_form=True))

    with site.check("a new certificate is shown at once, and a session and a blocking query go on"):
        session, renewed = dial(server, context), authority.issue("server")
        expect(ping(session), "answered")
        index = server.request("/v1/vars")[1]["X-Nomad-Index"]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            query = pool.submit(server.ask, f"vars?index={int(index) + 1}")
            server.secure(renewed).reload()
            expect(shown(), pathlib.Path(renewed.file).read_text())
            expect(query.done(), False)
            eventually(lambda: server.ask("var/a", {"Path": "a", "Items": {"b": "c"}}, "PUT"))
            expect([variable["Path"] for variable in query.result()], ["a"])
        session.sendall(bytes([0, 2, 0, 1]) + bytes(8))
        expect(len(session.recv(12)), 12)
    with site.check("unusable files change nothing"):
        client, foreign = authority.issue("client"), Authority([site.command], "foreign").issue("server")
        for certificate, sentence in [
            (dataclasses.replace(renewed, key=client.key), "is not the key of"), (client, "not for server.global"),
            (dataclasses.replace(foreign, ca=authority.file), "unknown CA"),
        ]:
            server.secure(certificate).reload("TLS stays as it was")
            server.logs("TLS stays as it was", sentence)
            expect(shown(), pathlib.Path(renewed.file).read_text())


@PARTS.add
def upgrade(site):
    authority = site.make_authority()
    servers = [site.server(f"server{number}", 3).start() for number in range(3)]
    client = site.client("client", servers[0]).start()
    leader = site.formed(servers, [client])
    term, hosts = leader.raft()["term"], [leader, client, *(server for server in servers if server is not leader)]
    node = leader.ask("nodes")[0]["ID"]
    certificates = {host: authority.issue("client" if host is client else "server") for host in hosts}

    def change(**changes):
        for host in hosts:
            host.secure(certificates[host], **changes).reload()
            for asked in hosts:
                eventually(lambda: asked.ask("jobs"), 5)
            expect([server.raft()["term"] for server in servers], [term] * 3)

    def expect_key_on_record():
        loaded = re.findall(r"using a TLS certificate.*key=(\w+)", client.log.read_text())[-1]
        eventually(lambda: expect((leader.ask(f"node/{node}")["Links"] or {}).get("nomadd.key"), loaded))
        return loaded

    with site.check("every agent gets TLS by a reload, the leader first, without an election"):
        change(rpc_upgrade_mode=True, http=False, verify_https_client=False)
        plain = socket.create_connection((leader.address, 4647), timeout=10)
        expect(ping(plain), "answered")
    with site.check("the end of the upgrade ends plain connections, again without an election"):
        change(http=False, verify_https_client=False)
        expect(plain.recv(1), b"")
        expect(ping(socket.create_connection((leader.address, 4647))), "closed")
        expect(site.formed(servers, [client]), leader)
        first_key = expect_key_on_record()
        change()
        eventually(lambda: expect(leader.ask(f"node/{node}")["TLSEnabled"], True))
        expect([server.raft()["term"] for server in servers], [term] * 3)
    with site.check("a ban finds a node whose key a reload has replaced"):
        client.secure(authority.issue("client")).reload()
        key = expect_key_on_record()
        expect(key == first_key, False)
        leader.ask(f"var/nomadd/banned/{key}", {"Items": {"reason": "stolen"}}, "PUT")
        eventually(lambda: expect_in(str(leader.ask(f"node/{node}")["Events"]), "Node key banned"))


CHECKED = """job "checked" {
  group "main" {
    network {
      port "agent" { static = 4646 }
    }
    dynamic "service" {
      for_each = ["trusting", "careful"]
      content {
        name = service.value
        port = "agent"
        provider = "nomad"
        check {
          type = "http"
          protocol = "https"
          path = "/v1/agent/health"
          tls_skip_verify = service.value == "trusting"
          interval = "1s"
          timeout = "5s"
        }
      }
    }
    task "main" {
      driver = "raw_exec"
      config {
        command = "sleep"
        args = ["9999"]
      }
    }
  }
}"""


@PARTS.add
def openssl(site):
    folder = site.make_authority().folder

    def issue(name, issuer, *extensions):
        signer = f"-CA {issuer}.pem -CAkey {issuer}.key" if issuer else ""
        shell(f"""cd {folder}
            openssl req -x509 {signer} -newkey rsa:2048 -noenc -subj /CN={name} -out {name}.pem -keyout {name}.key \\
              {" ".join(f"-addext {extension}" for extension in extensions)} 2> /dev/null""")

    def leaf(name):
        issue(name, "middle", "basicConstraints=CA:FALSE", f"subjectAltName=DNS:{name}",
              "extendedKeyUsage=serverAuth,clientAuth")
        shell(f"cd {folder} && cat middle.pem >> {name}.pem")
        return Certificate(f"{folder}/root.pem", f"{folder}/{name}.pem", f"{folder}/{name}.key")

    issue("root", None)
    issue("middle", "root")
    site.user = leaf("client.global.nomad")
    suite = "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"
    server = site.server("server").secure(leaf("server.global.nomad"), tls_cipher_suites=suite).start()
    client = site.client("client", server).secure(site.user, verify_https_client=False).start()
    with site.check("RSA keys and an intermediate CA work"):
        site.formed([server], [client])
    with site.check("the cipher suites and the oldest version can be chosen"):
        old = site.user.context()
        old.maximum_version = ssl.TLSVersion.TLSv1_2
        expect(dial(server, old).cipher()[0], "ECDHE-RSA-CHACHA20-POLY1305")
        server.secure(leaf("server.global.nomad"), tls_min_version="tls13").reload()
        with contextlib.suppress(ssl.SSLError):
            expect(dial(server, old).version(), "no connection")
        server.logs("no common version", "tls_min_version")
    with site.check("only a caller with a certificate changes things from another machine"):
        expect(client.request("/v1/system/gc", method="PUT")[0], 403)
        server.run(site.command, ["job", "run", "-detach", *site.user.flags, "-tls-skip-verify", "-"], CHECKED)
    with site.check("checks of services speak HTTPS"):
        def outcomes():
            found = [client.ask(f"client/allocation/{one['ID']}/checks") for one in server.ask("allocations")]
            by_name = {check["Service"]: check for checks in found for check in checks.values()}
            expect({name: check["Status"] for name, check in by_name.items()},
                   {"trusting": "success", "careful": "failure"})
            expect_in(by_name["careful"]["Output"], "unknown CA")

        eventually(outcomes, 30)


@PARTS.add
def crowd(site):
    authority = site.make_authority()
    # On loopback, because the bench dials from many such addresses.
    servers = [Agent(site.ours, f"server{number}", f"127.0.1.{number}") for number in (1, 2, 3)]
    for server in servers:
        server.settings = authority.issue("server").block() + f"""
            advertise {{
              http = "{server.address}"
              rpc = "{server.address}"
              serf = "{server.address}"
            }}
            server {{
              enabled = true
              bootstrap_expect = 3
              retry_join = ["127.0.1.1"]
            }}"""
        server.context = site.user.context()
        server.is_favoured = True
        server.start()
    leader = site.formed(servers)

    def terms():
        return [server.ask("agent/self")["stats"]["raft"]["term"] for server in servers]

    before = terms()
    words = ["crowd", "-address", f"{leader.address}:4647", *authority.issue("client").flags]
    # The bench plays 2,000 machines. If other tests take its processor, every handshake times out and begins again.
    figures = leader.run("setsid", ["nice", "-n", "-10", f"{site.programs}/nomad-bench", *words])
    with site.check(f"the leader stays through {figures.strip()}"):
        expect(terms(), before)
