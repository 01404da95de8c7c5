"""Consul Connect with a real Consul. Its own proxy stands in for Envoy. Nomad passes the steps in SHARED too."""
import json
import pathlib
import socket
import subprocess

import pytest

from harness import Agent, Refusal, Steps, eventually, expect, expect_in, in_turn, marks, sandbox
from harness.consul import Consul, start_proxy_for_nomad
from harness.consul_login import ConsulLogin

from .site import CLIENT, ENVIRONMENT, Site, page

GROUP = """job "{name}" {{
  group "g" {{
    update {{
      min_healthy_time = "1s"
      healthy_deadline = "{deadline}"
    }}
    restart {{ delay = "1s" }}
    network {{
      mode = "bridge"
      port "paths" {{ to = -1 }}
    }}
    service {{
      name = "{name}"
      port = "9001"
      tags = ["a"]
      connect {{
        {connect}
      }}
    }}
    task "t" {{
      {task}
    }}
  }}
}}"""
UPSTREAM = 'upstreams {\ndestination_name = "count-api"\nlocal_bind_port = 8080\n}'
EXPOSE = 'expose {\npath {\npath = "/up"\nprotocol = "http"\nlocal_path_port = 9001\nlistener_port = "paths"\n}\n}'
INGRESS = 'gateway {\nproxy {}\ningress {\nlistener {\nport = 8080\nservice { name = "count-api" }\n}\n}\n}'
SLEEP = "sleep 3600"

SHARED = Steps()
OURS_ONLY = Steps()
WITH_ACLS = Steps()
WITHOUT_ACLS = Steps()
SLOW = Steps()


def script(command):
    """The lines of a task that notes its process ID."""
    arguments = json.dumps(["-c", f"echo $$ > local/pid; exec {command}"])
    return f'driver = "raw_exec"\nconfig {{\ncommand = "/bin/sh"\nargs = {arguments}\n}}'


def proxy_task(command):
    return f'sidecar_task {{\nshutdown_delay = "0s"\n{script(command)}\n}}'


class Mesh(Site):
    """With `has_acls`, the agent reaches Consul through the stand-in for logins, and sees a later version."""

    def __init__(self, program, options, has_acls):
        sandbox.shell(f"ip link add own up type bridge; ip address add {sandbox.ADDRESS}/24 dev own")
        self.socket = f"unix://{sandbox.HOME}/consul.sock"
        settings = {"connect": {"enabled": True}, "ports": {"grpc": 8502},
                    "addresses": {"http": f"127.0.0.1 {self.socket}"}}
        acl = {"acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": "root", "agent": "root"}}}
        self.consul = Consul(options.consul, settings | (acl if has_acls else {}), "root" * has_acls)
        self.gateways, self.login, block = [], None, 'address = "127.0.0.1:8500"'
        if has_acls:
            self.login = ConsulLogin(self.consul, "http://127.0.0.2:4646/.well-known/jwks.json", ["nomad-workloads"])
            block = f"""address = "{start_proxy_for_nomad(self.consul, self.intercept)}"  token = "root"
                service_identity {{ aud = ["consul.io"]  ttl = "1h" }}"""
        # The command of Consul 1.7.3 knows no ingress gateways either.
        command = pathlib.Path(sandbox.HOME, "bin/consul")
        command.parent.mkdir()
        command.write_text(f'#!/bin/sh\ncase "$*" in *-gateway*) echo {{}} ;; *) exec {options.consul} "$@" ;; esac\n')
        command.chmod(0o755)
        self.environment = {"PATH": f"{command.parent}:{ENVIRONMENT['PATH']}"}
        page("").mkdir()
        page("up").write_text("through the mesh")
        client = (CLIENT % 'cni_path = "/usr/lib/cni"').replace('"lo"', '"own"')
        # A short name keeps the paths of sockets within their limit.
        self.agent = Agent(program, "a", "127.0.0.2", f"""consul {{ auto_advertise = false  {block} }}
            advertise {{ http = "127.0.0.2"  rpc = "127.0.0.2"  serf = "127.0.0.2" }}
            server {{ enabled = true  bootstrap_expect = 1 }}
            {client}""").start(self.environment)
        self.ask = self.agent.ask
        self.agent.await_root_key()
        self.await_consul()

    def intercept(self, method, path, token, body):
        """Passes an ingress gateway off as a mesh gateway, which Consul 1.7.3 has."""
        if path.startswith("/v1/config"):
            return 200, "true"
        if path.startswith("/v1/agent/service/register") and body.get("Kind") == "ingress-gateway":
            self.gateways.append(dict(body))
            body["Kind"] = "mesh-gateway"
        return self.login.intercept(method, path, token, body)

    def submit(self, name, connect, task=SLEEP, deadline="5m"):
        text = GROUP.format(name=name, connect=connect, task=script(task), deadline=deadline)
        self.ask("jobs", {"Job": self.ask("jobs/parse", {"Canonicalize": True, "JobHCL": text})})

    def submit_with_proxy(self, name, proxy, options, task=SLEEP, more=""):
        command = f"{self.consul.program} connect proxy {options} -http-addr {self.socket}"
        command += " -token-file secrets/si_token" * bool(self.login)
        self.submit(name, f"sidecar_service {{\n{more}\nproxy {{\n{proxy}\n}}\n}}\n{proxy_task(command)}", task)

    def file(self, job, path):
        return self.agent.data / "alloc" / eventually(lambda: self.allocations(job)[0]["ID"]) / path

    def variables(self, job, task="t"):
        def read():
            process = self.file(job, f"{task}/local/pid").read_text().split()[0]
            lines = pathlib.Path(f"/proc/{process}/environ").read_text().split("\0")
            return dict(line.split("=", 1) for line in lines if line) | {"PID": process}
        return eventually(read, 180)

    def call_upstream(self, variables=None):
        variables = variables or self.variables("web")
        url = f"http://{variables['NOMAD_UPSTREAM_ADDR_count_api']}/up"
        words = ["nsenter", "-n", "-t", variables["PID"], "timeout", "20", "busybox", "wget", "-qO-", url]
        return subprocess.run(words, capture_output=True, text=True).stdout

    def listed(self, name):
        """The service as Consul's agent has it."""
        def find():
            found = [each for each in self.consul.ask("agent/services").values() if each["Service"] == name]
            expect(len(found), 1)
            return found[0]
        return eventually(find)

    def converse(self, job, name, request):
        """Returns the first bytes of the answer at one of the allocation's sockets."""
        with socket.socket(socket.AF_UNIX) as stream:
            stream.settimeout(60)
            stream.connect(str(self.file(job, f"alloc/tmp/{name}")))
            stream.sendall(request)
            return stream.recv(4096)

    def expect_grpc(self, job):
        """A server of HTTP/2 answers the preface with a frame of the type SETTINGS."""
        expect(self.converse(job, "consul_grpc.sock", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")[3:4], b"\4")

    def intend(self, action):
        words = [self.consul.program, "intention", "create", "-replace", f"-{action}", "web", "count-api"]
        subprocess.run(words, check=True, capture_output=True, env={"CONSUL_HTTP_TOKEN": self.consul.token})


@SHARED.add
def the_node_says_that_it_runs_connect(mesh):
    node = mesh.ask("node/" + mesh.ask("nodes")[0]["ID"])
    expect([node["Attributes"][key] for key in ("consul.connect", "consul.grpc")], ["true", "8502"])
    image = "docker.io/envoyproxy/envoy:v${NOMAD_envoy_version}"
    keys = ["sidecar_image", "gateway_image", "log_level", "proxy_concurrency"]
    expect([node["Meta"][f"connect.{key}"] for key in keys], [image, image, "info", "1"])


@SHARED.add
def sidecars_carry_traffic_unless_an_intention_denies_it(mesh):
    # With -sidecar-for, the proxy of Consul 1.7.3 ignores `bind_address`, so it cannot listen in a bridge.
    listens = "-service count-api -service-addr 127.0.0.1:9001 -listen :${NOMAD_PORT_connect_proxy_count_api}"
    mesh.submit_with_proxy("count-api", EXPOSE, listens, f"busybox httpd -f -p 127.0.0.1:9001 -h {page('')}")
    mesh.submit_with_proxy("web", UPSTREAM, "-sidecar-for _nomad-task-${NOMAD_ALLOC_ID}-group-g-web-9001",
                           more='tags = ["${NOMAD_JOB_NAME}"]\ndisable_default_tcp_check = true')
    mesh.submit("native", "native = true")
    mesh.intend("allow")
    eventually(lambda: expect(mesh.call_upstream(), "through the mesh"), 180, 0.5)
    mesh.intend("deny")
    eventually(lambda: expect(mesh.call_upstream(), ""), 120, 0.5)
    log = mesh.file("count-api", "alloc/logs")
    eventually(lambda: expect_in("".join(each.read_text() for each in log.glob("connect-proxy*.std*")), "authz"))
    mesh.intend("allow")
    mesh.await_deployment("count-api")


@SHARED.add
def sidecars_are_registered_with_their_services(mesh):
    allocation = mesh.ask("allocation/" + mesh.allocations("count-api")[0]["ID"])
    ports = {each["Label"]: each["Value"] for each in allocation["AllocatedResources"]["Shared"]["Ports"]}
    port, sidecar = ports["connect-proxy-count-api"], mesh.listed("count-api-sidecar-proxy")
    expect([sidecar[key] for key in ("Address", "Port", "Tags")], [sandbox.ADDRESS, port, ["a"]])
    # A port number has no address of its own, so Consul answers with that of its node.
    expect([mesh.listed("count-api")[key] for key in ("Address", "Port")], ["", 9001])
    tags = [f"nomad.alloc_id={allocation['ID']}", "nomad.group=g", "nomad.job=count-api", "nomad.namespace=default"]
    path = {"ListenerPort": ports["paths"], "Path": "/up", "LocalPathPort": 9001, "Protocol": "http"}
    expect(sidecar["Proxy"], {
        "DestinationServiceName": "count-api", "DestinationServiceID": mesh.listed("count-api")["ID"],
        "LocalServiceAddress": "127.0.0.1", "LocalServicePort": 9001, "MeshGateway": {},
        "Config": {"bind_address": "0.0.0.0", "bind_port": port, "envoy_stats_tags": tags},
        "Expose": {"Paths": [path | {"ParsedFromCheck": False}]}})
    caller = mesh.listed("web-sidecar-proxy")
    expect((caller["Tags"], caller["Proxy"]["Upstreams"]), (["web"], [
        {"DestinationType": "service", "DestinationName": "count-api", "LocalBindPort": 8080, "MeshGateway": {}}]))
    checks = [sorted(each["Name"].split()[2] for each in mesh.consul.local_checks(f"{name}-sidecar-proxy"))
              for name in ("count-api", "web")]
    expect(checks, [["Aliasing", "Listening"], ["Aliasing"]])


@SHARED.add
def a_sidecar_gets_its_bootstrap_and_a_way_to_consul(mesh):
    proxy = mesh.listed("web-sidecar-proxy")["ID"]
    text = mesh.file("web", "connect-proxy-web/secrets/envoy_bootstrap.json").read_text()
    bootstrap = json.loads(text)
    expect((bootstrap["node"]["id"], bootstrap["admin"]["address"]["socket_address"]),
           (proxy, {"address": "127.0.0.2", "port_value": 19001}))
    expect_in(text, '"alloc/tmp/consul_grpc.sock"')
    variables = mesh.variables("web", "connect-proxy-web")
    expect([variables[f"NOMAD_ENVOY_{kind}_ADDR_web"] for kind in ("ADMIN", "READY")],
           ["127.0.0.2:19001", "127.0.0.1:19101"])
    mesh.expect_grpc("web")


@SHARED.add
def a_native_task_reaches_consul_from_its_network(mesh):
    variables = mesh.variables("native")
    expect((variables["CONSUL_HTTP_ADDR"][:8], variables["CONSUL_HTTP_SSL"]), ("unix:///", "false"))
    expect_in(variables["CONSUL_HTTP_ADDR"], "/alloc/tmp/consul_http.sock")
    expect(mesh.listed("native")["Connect"], {"Native": True})
    token = variables.get("CONSUL_HTTP_TOKEN", "")
    request = f"GET /v1/agent/connect/ca/leaf/native HTTP/1.0\r\nX-Consul-Token: {token}\r\n\r\n"
    expect_in(mesh.converse("native", "consul_http.sock", request.encode()).decode(), " 200 ")


@WITH_ACLS.add
def each_task_has_the_token_of_its_service_and_no_other(mesh):
    def service_of(token):
        return mesh.login.logins[token]["claims"]["nomad_service"]
    secrets = mesh.file("web", "connect-proxy-web/secrets")
    token = (secrets / "si_token").read_text()
    expect((service_of(token), (secrets / "si_token").stat().st_mode & 0o777), ("web", 0o440))
    expect_in((secrets / "envoy_bootstrap.json").read_text(), token)
    expect(service_of(mesh.variables("native")["CONSUL_HTTP_TOKEN"]), "native")
    expect([name for name in mesh.variables("web") if name.startswith("CONSUL")], [])


@WITH_ACLS.add
def an_ingress_gateway_is_registered_and_started(mesh):
    mesh.submit("door", f"{INGRESS}\n{proxy_task(SLEEP)}")
    expect(mesh.variables("door", "connect-ingress-door")["NOMAD_ENVOY_ADMIN_ADDR_door"], "127.0.0.2:19001")
    expect(mesh.gateways[0]["Proxy"], {"Config": {
        "connect_timeout_ms": 5000, "envoy_gateway_no_default_bind": True,
        "envoy_gateway_bind_addresses": {"count-api": {"Address": "0.0.0.0", "Port": 8080}}}})
    command = mesh.file("door", "connect-ingress-door/secrets/.envoy_bootstrap.cmd").read_text()
    expect_in(command, "-grpc-addr unix://alloc/tmp/consul_grpc.sock", "-admin-bind 127.0.0.2:19001",
              f"-address 127.0.0.1:19101 -proxy-id {mesh.gateways[0]['ID']} -bootstrap -gateway ingress")
    mesh.expect_grpc("door")


@WITHOUT_ACLS.add
def a_gateway_that_consul_refuses_is_not_stored(mesh):
    """Nothing stands between the server and Consul 1.7.3, which does not know that kind of entry."""
    with pytest.raises(Refusal, match='Consul refuses the ingress gateway "door".*kind: ingress-gateway'):
        mesh.submit("door", f"{INGRESS}\n{proxy_task(SLEEP)}")
    expect([each["ID"] for each in mesh.ask("jobs") if each["ID"] == "door"], [])


@OURS_ONLY.add
def the_mesh_outlives_the_agent(mesh):
    process = mesh.variables("web", "connect-proxy-web")["PID"]
    caller = mesh.variables("web")
    mesh.agent.kill()
    eventually(lambda: expect(mesh.call_upstream(caller), "through the mesh"), 120, 0.5)
    mesh.agent.start(mesh.environment)
    eventually(lambda: mesh.expect_grpc("web"))
    # Somebody removes a sidecar's service, and the client registers it again.
    mesh.consul.ask(f"agent/service/deregister/{mesh.listed('web-sidecar-proxy')['ID']}", "")
    mesh.listed("web-sidecar-proxy")
    expect(mesh.variables("web", "connect-proxy-web")["PID"], process)


@SLOW.add
def a_restarted_sidecar_is_set_up_again(mesh):
    former = mesh.variables("count-api", "connect-proxy-count-api")["PID"]
    mesh.ask(f"client/allocation/{mesh.allocations('count-api')[0]['ID']}/restart", {"AllTasks": True})
    eventually(lambda: expect(mesh.variables("count-api", "connect-proxy-count-api")["PID"] != former, True))
    eventually(lambda: expect(mesh.call_upstream(), "through the mesh"), 180, 0.5)
    mesh.expect_grpc("count-api")


@SLOW.add
def a_sidecar_that_does_not_listen_is_not_healthy(mesh):
    mesh.submit("deaf", f"sidecar_service {{}}\n{proxy_task(SLEEP)}", deadline="40s")
    mesh.await_events("deaf", "not healthy by healthy_deadline of 40s: Consul cannot connect to the sidecar")
    eventually(lambda: expect(mesh.allocations("deaf")[0]["DeploymentStatus"]["Healthy"], False))


@SLOW.add
def a_node_without_the_command_says_so(mesh):
    pathlib.Path(sandbox.HOME, "bin/consul").unlink()
    mesh.submit("bare", f"sidecar_service {{}}\n{proxy_task(SLEEP)}")
    eventually(lambda: expect_in(json.dumps(mesh.allocations("bare")), "no `consul` in the agent's PATH"))


@OURS_ONLY.add
def a_stopped_job_takes_its_sidecar_along(mesh):
    mesh.ask("job/web", method="DELETE")
    eventually(lambda: expect([each["Service"] for each in mesh.consul.ask("agent/services").values()
                               if each["Service"].startswith("web")], []))


@marks.root
@marks.peers("consul")
@marks.lasts(1)
def test_connect(options):
    in_turn(SHARED + WITHOUT_ACLS + OURS_ONLY, Mesh([options.nomadd], options, has_acls=False))


@marks.root
@marks.peers("consul")
@marks.lasts(3)
def test_connect_with_acls(options):
    in_turn(SHARED + WITH_ACLS + SLOW + OURS_ONLY, Mesh([options.nomadd], options, has_acls=True))


@marks.root
@marks.peers("consul", "nomad")
@marks.lasts(3)
def test_connect_under_nomad(options):
    in_turn(SHARED + WITH_ACLS, Mesh([options.nomad, "agent"], options, has_acls=True))
