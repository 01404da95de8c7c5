"""The commands of `nomad-bench` on a server that is in use: they find it, print JSON, and leave no trace."""
import json

from harness import eventually, expect, expect_in, host, marks
from harness.host import Host

TLS = "/etc/nomadd.d/tls"


@marks.root
@marks.lasts(1)
def test_the_load_tool_leaves_nothing(options):
    host.prepare(options.bin)
    server = Host("server")

    def bench(words):
        return json.loads(server.run(f"{options.bin}/nomad-bench {words} -json - 2>errors || [ $? = 2 ]"))

    # It starts agents of its own on the default ports.
    expect(bench("gossip -rounds 1 -duration 50ms")[0]["peer"], "libuv echo")
    server.run("nomadd init --client --private-network off")
    server.await_cluster([server], [server])
    for method in "ping", "heartbeat":
        report = bench(f"rpc -method {method} -connections 1 -streams 4 -duration 1s -warm-up 100ms")
        expect((report["method"], report["errors"]), (method, 0))
    written = server.run(f"timeout --preserve-status 4 {options.bin}/nomad-bench write -streams 1 -json - 2>errors")
    expect(json.loads(written)[0]["version"] > 0, True)
    expect(bench("crowd -connections 5")["connections"], 5)
    expect(bench("load -clients 5 -duration 2s -report first")["stages"][0]["clients"], 5)
    expect(len(bench("compare first.json first.json")), 2)
    expect(bench("form -servers 1 -rounds 1 -settle 10ms")["failures"], [])
    expect_in(server.run(f"""eval "$(nomadd env)"; {options.bin}/nomad-bench scale -address 127.0.0.1:4647 -https \\
        -ca-cert $NOMAD_CACERT -client-cert {TLS}/agent.pem -client-key {TLS}/agent-key.pem -token $NOMAD_TOKEN""", 1),
              "has real hosts")

    # The timeline is written in order, so it is complete up to this job.
    server.run_job("later", 8765, 1)
    eventually(lambda: expect_in(server.run("nomad timeline"), "later"))
    for command in "status", "timeline", "node status", "namespace list", "node pool list":
        expect((command, "bench" in server.run(f"nomad {command}")), (command, False))


@marks.root
@marks.lasts(1)
def test_clean_removes_what_scale_has_left(options):
    host.prepare(options.bin)
    server = Host("server")
    server.run("nomadd --server --bootstrap-expect 1 >agent.log 2>&1 &")
    server.ask("nomad var put -force formed value=yes")
    bench = f"{options.bin}/nomad-bench"
    scale = f"{bench} scale -address 127.0.0.1:4647 -nodes 2 -jobs 1 -count 2 -steps list"
    results = server.run(f"{scale} -json - 2>errors")
    expect(json.loads(results)[0]["figures"][0]["figure"]["name"], "placed")
    expect_in(server.run(f"{bench} clean"), "2 fake nodes and 2 jobs")
    write = f"{bench} write -servers 127.0.0.1:4647 -streams 1 -json -"
    written = json.loads(server.run(f"timeout --preserve-status 2 {write} 2>errors"))
    expect(len(written), len(server.api("/v1/nodes")))
    expect_in(server.run(f"{bench} clean"), "fake node")
    expect((server.api("/v1/nodes"), server.api("/v1/jobs")), ([], []))
