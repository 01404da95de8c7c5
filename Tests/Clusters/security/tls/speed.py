"""What a heartbeat costs the leader: both programs, open and with mutual TLS and ACLs, in one run."""
import json
import statistics

from harness import Agent, eventually

ROUNDS = 3


def cost(site, number, program, is_secure, options):
    """Returns the microseconds of the leader's processor for one heartbeat, as the median of some rounds."""
    host = f"127.0.1.{number}"
    server = Agent(program, f"server{number}", host, f"""
        advertise {{ http = "{host}" rpc = "{host}" serf = "{host}" }}
        server {{
          enabled = true
          bootstrap_expect = 1
        }}\n""")
    words = ["rpc", "-method", "heartbeat", "-address", f"{host}:4647", "-duration", "2s", "-json", "-"]
    if is_secure:
        server.settings += site.authority.issue("server").block() + "\nacl { enabled = true }"
        server.context = site.user.context()
        words += [*site.authority.issue("client").flags, "-tls-server-name", "server.global.nomad"]
    server.start()
    if is_secure:
        server.token = eventually(lambda: server.ask("acl/bootstrap", method="POST"))["SecretID"]
    site.formed([server])
    words += ["-pid", str(server.process.pid), *options]
    # The output also has a line on the nodes that were removed.
    outputs = [server.run(f"{site.programs}/nomad-bench", words) for _ in range(ROUNDS)]
    reports = [json.loads(output[output.index("{"):output.rindex("}") + 1]) for output in outputs]
    server.kill()
    return statistics.median(report["serverMicrosPerCall"] for report in reports)


def heartbeats(site):
    site.make_authority()
    modes = (("open", False, []), ("open, a write for each", False, ["-write-each"]), ("secure", True, []))
    for position, (mode, is_secure, options) in enumerate(modes):
        ours = cost(site, 2 * position + 1, site.ours, is_secure, options)
        theirs = cost(site, 2 * position + 2, site.theirs, is_secure, options)
        print(f"speed, {mode}: a heartbeat costs nomadd {ours:.1f} µs and Nomad {theirs:.1f} µs: "
              f"{theirs / ours:.1f} times Nomad's rate")
