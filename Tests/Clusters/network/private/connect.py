"""Two jobs that were written for Consul Connect, on hosts that have the private network and no Consul."""
from harness import eventually, expect, expect_in, marks
from harness.images import Image, start_docker

from .site import PAGE, SERVE, inside, routed

JOB = """job "{name}" {{
  {meta}
  constraint {{
    attribute = "${{node.unique.name}}"
    value     = "{host}"
  }}
  group "{name}" {{
    network {{ mode = "bridge" }}
    service {{
      name = "count-{name}"
      {service}
      connect {{
        sidecar_service {{
          proxy {{
            {proxy}
          }}
        }}
      }}
    }}
    task "{name}" {{
      driver       = "docker"
      kill_timeout = "1s"
      config {{
        image   = "busybox:1"
        command = "/bin/sh"
        args    = ["-c", "{script}"]
      }}
    }}
  }}
}}
"""
WEB = JOB.format(name="web", host="first", meta="", service="", script="busybox sleep 3600",
                 proxy='upstreams {\ndestination_name = "count-api"\nlocal_bind_port = 8080\n}')
CHECK = 'check {\nexpose = true\ntype = "http"\npath = "/"\ninterval = "2s"\ntimeout = "2s"\n}'


def api(host, callers):
    return JOB.format(name="api", host=host.name, meta='meta { nomadd_network = "closed" }', proxy="",
                      service=f'port = "9001"\ntags = [{callers}]\n{CHECK}', script=f"{SERVE} -fp 127.0.0.1:9001")


@marks.docker
@marks.lasts(1)
@marks.each("count", [1, 2])
def test_connect(package, count):
    """With two hosts, the caller and its destination are apart."""
    host, *others = hosts = routed(*["first", "second"][:count])
    start_docker(hosts, [Image("busybox:1")])
    for each in hosts:
        (each.config / "cpu.hcl").write_text("client { cpu_total_compute = 4000 }\n")
    host.run("nomadd init --client")
    for each in others:
        each.join(host.token("client"))

    def submit(text, status=0):
        return " ".join(host.run("nomad job run -detach - 2>&1", status, answer=text).split())

    def fetch(status=0):
        script = "timeout 5 busybox wget -qO- http://$NOMAD_UPSTREAM_ADDR_count_api"
        return host.run(f"{inside('web')} sh -c '{script}' 2>&1", status)

    expect_in(submit(WEB), "intentions do not apply", 'nomadd_network = "closed"')
    eventually(lambda: expect(host.running("web"), 1), 120, 1)
    expect([task["Name"] for task in host.api("/v1/job/web")["TaskGroups"][0]["Tasks"]], ["web"])
    expect_in(fetch(1), "refused")

    # The destination comes later, listens only on loopback, and passes its exposed check.
    submit(api(hosts[-1], '"nomadd.allow=web"'))
    eventually(lambda: expect_in(fetch(), PAGE), 120, 1)
    allocation = host.api("/v1/job/api/allocations")[0]["ID"]
    checks = f"/v1/client/allocation/{allocation}/checks"
    eventually(lambda: expect([each["Status"] for each in host.api(checks).values()], ["success"]), 60, 1)

    # An upstream grants nothing.
    submit(api(hosts[-1], ""))
    eventually(lambda: expect_in(fetch(1), "refused"), 60, 1)
    eventually(lambda: expect_in(host.run("nomad status"), '"nomadd.allow=web"'), 60, 1)
