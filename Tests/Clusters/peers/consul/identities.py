"""Tasks and services log in with workload identities. Nomad passes the steps in SHARED too, with the same stand-in."""
import base64
import ctypes
import pathlib

from harness import Steps, eventually, expect, expect_in, in_turn, marks, wait
from harness.consul import Consul
from harness.consul_login import ConsulLogin

from .site import ENVIRONMENT, Site, check, template

SETTINGS = """consul {
      address = "%s"
      token = "root"
      auto_advertise = false
      server_auto_join = false
      client_auto_join = false
      task_auth_method = "tasks"
      service_identity { aud = ["consul.io"]  ttl = "1h" }
      task_identity { aud = ["consul.io"]  ttl = "2h" }
    }"""

SHARED = Steps()
OURS_ONLY = Steps()


def tokens(site, job):
    """The job's tokens that Consul has, by the name of their task or service."""
    claims = {token: site.login.logins[token]["claims"] for token in site.login.live_tokens()}
    return {each.get("nomad_service") or each["nomad_task"]: token
            for token, each in claims.items() if each["nomad_job_id"] == job}


def registered_with(site, service):
    return [token for _, path, token, body in site.login.requests
            if path.startswith("/v1/agent/service/register") and body["Name"] == service]


def read_with(site, key):
    return {token for _, path, token, _ in site.login.requests if path.startswith(f"/v1/kv/{key}?")}


def file(site, job, path):
    return site.agent.data / "alloc" / site.allocations(job)[0]["ID"] / "t" / path


@SHARED.add
def each_task_and_service_has_a_consul_token_of_its_own(site):
    site.run("web", check(), template('{{ key "app/word" }}') + 'service { name = "of-web" }', "consul {}")
    site.run("own", 'identity {\naud = ["consul.io"]\n}', "consul {}")
    site.await_deployment("web")
    site.await_deployment("own")
    found = [(each["claims"]["sub"], each["method"], each["meta"]["requested_by"],
              each["claims"].get("exp", each["claims"]["iat"]) - each["claims"]["iat"])
             for each in site.login.logins.values()]
    expect(sorted(found), [
        ("global:default:own:g:own:consul-service_own-http", "nomad-workloads", "nomad_service_own", 0),
        ("global:default:own:g:t:consul_default", "tasks", "nomad_task_t", 7200),
        ("global:default:web:g:of-web:consul-service_t-of-web-", "nomad-workloads",
         "nomad_service_of-web", 3600),
        ("global:default:web:g:t:consul_default", "tasks", "nomad_task_t", 7200),
        ("global:default:web:g:web:consul-service_web-http", "nomad-workloads", "nomad_service_web", 3600)])
    own = tokens(site, "web")
    for service in ("web", "of-web"):
        wait(service, lambda: site.consul.healthy(service))
        expect(set(registered_with(site, service)), {own[service]})
    expect((site.rendered("web"), read_with(site, "app/word")), (["first"], {own["t"]}))
    expect(file(site, "web", "secrets/consul_token").read_text(), own["t"])
    eventually(lambda: expect_in(
        b"".join(path.read_bytes() for path in pathlib.Path("/proc").glob("[0-9]*/environ")),
        *(f"{name}={own['t']}".encode() for name in ("CONSUL_TOKEN", "CONSUL_HTTP_TOKEN"))))


@SHARED.add
def no_template_reads_with_the_token_of_the_agent(site):
    site.run("nosy", None, "consul {}\n" + template('{{ key "private" }}'))
    site.run("nameless", None, template('{{ key "private" }}'))
    for name in ("nosy", "nameless"):
        site.await_events(name, "Missing: kv.block(private)")
    expect(read_with(site, "private"), {"", tokens(site, "nosy")["t"]})


@SHARED.add
def templates_sort_by_distance_hash_passwords_and_write_bytes(site):
    for name, distance in [("a", 3), ("b", 1), ("c", 2)]:
        site.consul.ask("catalog/register", {"Node": name, "Address": "192.0.2.1", "Service": {"Service": "db"}})
        site.consul.ask("coordinate/update", {"Node": name, "Coord": {"Vec": [distance] + [0] * 7}})
    eventually(lambda: expect([each["Node"]["Node"] for each in site.consul.instances("db?near=b")], ["b", "c", "a"]))
    content = bytes(range(256)) + "\ufdd0".encode()
    site.run("functions", None, "consul {}\n" + template(
        '{{ range service "db@dc1~b|any" }}{{ .Node }}{{ end }} {{ range service "db" }}{{ .Node }}{{ end }} '
        '{{ with nodes "~c" }}{{ (index . 0).Node }}{{ end }} '
        '{{ len (service "db?peer=east~_agent") }} {{ sprig_htpasswd "me" "pw" }} '
        '{{ base64Decode "%s" }}' % base64.b64encode(content).decode()))
    site.await_events("functions", "Task started")
    *words, line, rest = file(site, "functions", "local/f").read_bytes().split(b" ", 5)
    expect((words, rest), ([b"bca", b"abc", b"c", b"3"], content))
    crypt = ctypes.CDLL("libcrypt.so.1").crypt
    crypt.restype = ctypes.c_char_p
    expect((line[:10], crypt(b"pw", line[3:])), (b"me:$2a$10$", line[3:]))
    # Consul 1.7.3 has no peers, and ignores the parameter.
    expect(any("peer=east" in each[1] and "near=_agent" in each[1] for each in site.login.requests), True)


@SHARED.add
def the_stand_in_refuses_claims_under_another_signature(site):
    first, second, *_ = (body for _, path, _, body in site.login.requests if path == "/v1/acl/login")
    forged = first["BearerToken"].rpartition(".")[0] + "." + second["BearerToken"].rpartition(".")[2]
    expect(site.login.log_in(first | {"BearerToken": forged})[0], 500)


@SHARED.add
def a_restarted_agent_keeps_the_tokens(site):
    before = set(site.login.logins)
    site.agent.kill()
    site.consul.ask("kv/app/word", "second")
    site.agent.start(ENVIRONMENT)
    eventually(lambda: expect((site.rendered("web"), site.states("web")[0]["State"]), (["second"], "running")))
    expect((set(site.login.logins), site.login.live_tokens()), (before, before))


@SHARED.add
def a_stopped_job_is_logged_out(site):
    site.ask("job/own", method="DELETE")
    eventually(lambda: expect((tokens(site, "own"), site.consul.instances("own")), ({}, [])))
    expect(len(tokens(site, "web")), 3)


@OURS_ONLY.add
def deleted_tokens_are_replaced(site):
    site.agent.kill()
    for token in tokens(site, "web").values():
        site.login.revoke(token)
    site.consul.ask("kv/app/word", "third")
    site.agent.start(ENVIRONMENT)
    eventually(lambda: expect(
        (site.rendered("web"), registered_with(site, "web")[-1], file(site, "web", "secrets/consul_token").read_text()),
        (["third"], tokens(site, "web")["web"], tokens(site, "web")["t"])))
    site.ask("job/web?purge=true", method="DELETE")
    eventually(lambda: expect((tokens(site, "web"), site.consul.instances("web")), ({}, [])))


@OURS_ONLY.add
def a_refused_login_fails_the_deployment_and_says_why(site):
    site.run("stranger", 'identity {\naud = ["other"]\n}', deadline="8s")
    site.run("waiting", None, 'identity {\nname = "consul_default"\naud = ["other"]\n}')
    site.await_events("stranger", "cannot log in: Permission denied", 'auth method "nomad-workloads"')
    site.await_events("waiting", "cannot log in: Permission denied", 'auth method "tasks"')
    site.await_deployment("stranger", "failed")
    expect((registered_with(site, "stranger"), site.states("waiting")[0]["State"]), ([], "pending"))


@OURS_ONLY.add
def a_logout_survives_an_outage_and_a_restart(site):
    site.consul.kill()
    site.ask("job/functions", method="DELETE")
    eventually(lambda: expect(site.allocations("functions")[0]["ClientStatus"], "complete"))
    site.agent.kill()
    site.consul.start(has_leader=False)
    expect(list(eventually(lambda: tokens(site, "functions"))), ["t"])
    site.agent.start(ENVIRONMENT)
    eventually(lambda: expect(tokens(site, "functions"), {}))
    expect([token for token in site.login.logins if token in site.agent.log.read_text()], [])


def begin(program, options):
    consul = Consul(options.consul, {
        "acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": "root", "agent": "root"}}}, "root")
    consul.ask("acl/policy", {"Name": "tasks", "Rules": """key_prefix "app/" { policy = "read" }
        service_prefix "" { policy = "read" }  node_prefix "" { policy = "read" }"""})
    consul.ask("kv/app/word", "first")
    consul.ask("kv/private", "hidden")
    login = ConsulLogin(consul, "http://127.0.0.2:4646/.well-known/jwks.json", ["nomad-workloads", "tasks"])
    site = Site(program, consul, SETTINGS % login.address).await_consul()
    site.login = login
    return site


@marks.peers("consul")
@marks.lasts(2)
def test_identities(options):
    in_turn(SHARED + OURS_ONLY, begin([options.nomadd], options))


@marks.peers("consul", "nomad")
@marks.lasts(2)
def test_identities_under_nomad(options):
    in_turn(SHARED, begin([options.nomad, "agent"], options))
