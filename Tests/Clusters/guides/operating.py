"""The daily tasks of an operator, played from the guide's text on a cluster that grows from one host.

A command must print each line that its page shows below it, except that `…` stands for anything, and numbers, times
and IDs for any others.
"""
import re
import time

from harness import Failure, Steps, eventually, expect, expect_in, in_turn, marks, sandbox, wait
from harness.host import Host, printed_tokens
from monitoring.alerts import Receiver

from .recipes import pages

# An instance crashes once when the file `local/crash` appears, and prints the file `local/requests` when that does.
SHOP = """job "shop" {
  update {
    min_healthy_time = "1s"
    max_parallel     = 2
  }
  group "web" {
    count = 2
    migrate { min_healthy_time = "1s" }
    restart { delay = "1s" }
    task "app" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", <<EOT
echo "GET /cart 200"
until [ -e local/crash ]; do
  if [ -e local/requests ]; then cat local/requests; rm local/requests; fi
  sleep 1
done
rm local/crash
echo "timeout after 5 s: db:5432" >&2
echo "panic: cannot reach the database" >&2
exit 2
EOT
        ]
      }
    }
  }
}
"""
WORKER = """job "worker" {
  group "main" {
    restart {
      attempts = 100
      delay    = "5s"
    }
    task "main" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo 'fatal: QUEUE_URL is not set' >&2; exit 3"]
      }
    }
  }
}
"""
PROMPT = re.compile(r"(\w*)[#$] (.*)")
STEPS = Steps()


def steps_of(page, start):
    """The commands of a transcript, each with its machine and the lines below it. A bare `$` is the first host."""
    found = []
    for line in pages.block(page, start).text.splitlines():
        if match := PROMPT.fullmatch(line):
            found.append((match[1] or "host1", match[2], []))
        elif line:
            found[-1][2].append(line.strip())
    return found


def pattern(line):
    parts = {r"…": ".*", r" +": " +", r"nj1\.\S+": r"nj1\.\S+", r"ni1\.\w+": r"ni1\.", r"\b[\da-f]{8}\b": r"\w{8}",
             r"\b\d[\d.:T-]*": r"[\d.:T-]+", r"host\d": r"host\d", "==> Joined": r"==> (Joined|Admitted)"}
    pieces = re.split(f"({'|'.join(parts)})", line)
    return "".join(next((new for old, new in parts.items() if re.fullmatch(old, piece)), re.escape(piece))
                   for piece in pieces)


def expect_shown(output, lines):
    for line in lines:
        if not re.search(pattern(line), output):
            raise Failure(f"the page shows {line!r}, but the command printed: {output}")


class Site:
    def __init__(self):
        self.machines = {name: Host(name) for name in ("host1", "host2", "host3", "host4", "laptop", "runner")}
        self.first = self.machines["host1"]
        # What stands for the pages' examples. Tokens and invitations are added when a command prints them.
        self.values = {}
        self.first.run("nomadd init --client")
        self.first.await_cluster([self.first], [self.first])
        self.first.ask("nomad var put -force root-key is=there")

    def hosts(self, *numbers):
        return [self.machines[f"host{number}"] for number in numbers]

    def fill(self, command):
        for example, value in self.values.items():
            command = re.sub(example, value, command)
        return command

    def play(self, page, start, repeats=False, answer="", only=""):
        """Returns the last output. With `repeats`, the commands do no harm twice, and run until they show the lines.

        `only` is a pattern for the lines to check, if the others depend on the cluster's past or on timing.
        """
        exports = ""
        for name, command, shown in steps_of(page, start):
            if command.startswith("export "):
                exports += f"{command}\n"
                continue

            def run():
                status = int(any(line.startswith("Error ") for line in shown))
                return self.machines[name].run(self.fill(exports + command), status, answer=answer)

            def check(output):
                expect_shown(output, [line for line in shown if re.match(only, line)])
                return output

            if repeats or command == "nomad node status":
                output = eventually(lambda: check(run()), 90, 1)
            else:
                # A busy machine may cause an election. Only `init` and `join` are promised to work at once.
                output = check(eventually(run, 60, 1) if command.startswith("nomad ") else run())
            self.values |= {rf"nj1\.{role}\.\S+": token for role, token in printed_tokens(output).items()}
            self.values |= {r"ni1\.\S+": invitation for invitation in re.findall(r"ni1\.\S+", output)}
        return output

    def check_out(self, name, text):
        (self.machines[name].root / "shop.nomad.hcl").write_text(text)
        # Clones of one repository have the same first commit.
        self.machines[name].run("""git init -q && git config user.name Ada && git config user.email ada@example.com
            GIT_AUTHOR_DATE=2026-01-01T00:00Z GIT_COMMITTER_DATE=2026-01-01T00:00Z git commit -qm Start --allow-empty
            echo '.*' >.gitignore && git add shop.nomad.hcl && git commit -qm Shop""")

    def instances(self):
        """The running instances of `shop`, in the order of their index."""
        found = self.first.api("/v1/job/shop/allocations")
        return sorted((each for each in found if each["ClientStatus"] == "running"), key=lambda each: each["Name"])

    def local(self, index):
        return self.first.data / "alloc" / self.instances()[index]["ID"] / "app/local"


@STEPS.add
def a_colleague_gets_access_and_deploys(site):
    site.play("access.md", "host1# nomad acl invite -policy deployer ada")
    site.play("access.md", "laptop$ nomad acl accept", answer=site.fill("ni1.…") + "\n")
    site.check_out("laptop", SHOP)
    site.machines["laptop"].run("nomad deploy")
    site.play("logs.md", "$ nomad history -since 30d", repeats=True)


@STEPS.add
def logs_are_followed(site):
    [(_, command, shown)] = steps_of("logs.md", "$ nomad logs -f")
    pid = site.first.run(f": >followed; {command} >followed 2>&1 & echo $!")
    eventually(lambda: expect_shown((site.first.root / "followed").read_text(), shown))
    (site.local(0) / "next").write_text("GET /later 200\n")
    (site.local(0) / "next").rename(site.local(0) / "requests")
    eventually(lambda: expect_in((site.first.root / "followed").read_text(), "GET /later 200"))
    site.first.run(f"kill {pid}")


@STEPS.add
def a_crash_is_found_afterwards(site):
    site.values["791aad38"] = site.instances()[1]["ID"][:8]
    (site.local(1) / "crash").touch()
    site.play("logs.md", "$ nomad history shop", repeats=True)
    site.play("logs.md", "$ nomad logs -grep=panic -since", repeats=True)
    # With their dates, because the test may run at midnight.
    for example, offset in (("=03:10", -7200), ("=03:13", 7200)):
        site.values[example] = time.strftime("='%Y-%m-%d %H:%M'", time.localtime(time.time() + offset))
    site.play("logs.md", "$ nomad logs -since=03:10", repeats=True)
    for line in pages.block("logs.md", "nomad logs -grep='timeout").text.splitlines():
        output = site.first.run(site.fill(line) + "\ncat shop.log" * (">" in line))
        expect_in(output, "timeout after" if "timeout" in line else "cannot reach the database")
    site.play("logs.md", "host1# ls /var/lib")


@STEPS.add
def a_present_problem_is_explained(site):
    site.first.run("nomad job run -detach -", answer=WORKER)
    site.play("observe.md", "$ nomad status", repeats=True, only="(?!It has been restarted|Next try)")
    site.first.run("nomad job stop -detach -purge worker")


@STEPS.add
def a_pipeline_deploys_and_access_is_revoked(site):
    site.play("access.md", "host1# nomad acl invite -policy deployer ci")
    site.check_out("runner", SHOP.replace("count = 2", 'count = 2\n    meta { build = "2" }'))
    site.play("access.md", "runner$ export")
    eventually(lambda: expect_in(site.first.run("nomad history shop"), "by ci, commit"))
    site.values["3f2c9a1e-…"] = re.search(r"^ada .*?(\S{36})", site.first.run("nomad acl token list"), re.M)[1]
    site.play("access.md", "host1# nomad acl token list")
    site.play("access.md", "laptop$ nomad job status", repeats=True)


@STEPS.add
def usage_and_metrics_are_read(site):
    eventually(lambda: expect_in(site.play("observe.md", "$ nomad job usage shop", only="From "),
                                 "web.app", "cores reserved", "of 300 MiB"), 90, 1)
    site.play("observe.md", "$ nomad node usage", repeats=True, only="From |Host ")
    site.play("observe.md", "host1# curl", repeats=True)


@STEPS.add
def a_lost_management_token_is_recovered(site):
    file = site.first.config / "management.token"
    secret = file.read_text().strip()
    expect_in(site.play("access.md", "host1# nomadd env"), secret)
    file.unlink()
    site.first.run("nomadd init")
    expect(file.read_text().strip(), secret)

    site.first.ask("nomad acl token delete $(nomad acl token self | awk '/^Accessor ID/ { print $4 }')")
    refusal = site.play("access.md", "host1# nomad acl bootstrap", repeats=True)
    site.values["echo 6"] = "echo " + re.search(r"reset index: (\d+)", refusal)[1]
    site.play("access.md", "host1# echo 6")
    expect_in(site.first.ask("nomad acl token list"), "management", "ci ")


@STEPS.add
def one_host_becomes_three(site):
    site.play("form.md", "host1# nomadd join-token server")
    site.first.await_cluster(site.hosts(1, 2, 3), site.hosts(1, 2, 3))
    site.play("form.md", "host1# nomad operator raft list-peers", repeats=True)
    site.play("form.md", "host1# nomad job spread", only="shop runs")
    eventually(lambda: expect(len({each["NodeName"] for each in site.instances()}), 2))


@STEPS.add
def notifications_arrive(site):
    receiver, [host] = Receiver(sandbox.ADDRESS), site.hosts(3)
    pages.block("observe.md", "install ").run(host, {"https://ntfy.sh/your-topic": receiver.url})
    # A server that runs no tasks reads its configuration as this user.
    host.run("setpriv --reuid nomadd --regid nomadd --clear-groups cat /etc/nomadd.d/alerts.hcl")
    [(_, command, shown)] = steps_of("observe.md", "$ nomad operator test-alert")
    expect_shown(host.ask(command), shown)
    wait("the message", lambda: any("This is a test" in body for _, body in receiver.taken))


@STEPS.add
def a_host_is_added_and_two_are_removed(site):
    servers = site.hosts(1, 2, 3)
    site.first.await_cluster(servers, servers)
    site.play("form.md", "host1# nomadd join-token client")
    site.first.await_cluster(servers, site.hosts(1, 2, 3, 4))
    site.play("form.md", "host1# nomad node drain")
    eventually(lambda: expect([node["Name"] for node in site.first.api("/v1/nodes")
                               if node["SchedulingEligibility"] == "ineligible"], ["host4"]))
    expect(site.machines["host4"].attempt("kill -0 $(cat /run/agent)")[0], 1)
    site.play("form.md", "host3# nomad server leave", answer="y\n", only="The server has left")
    eventually(lambda: expect(site.first.voters(), [host.address for host in site.hosts(1, 2)]))
    eventually(lambda: expect([each["NodeName"] in ("host1", "host2") for each in site.instances()], [True, True]))


@marks.root
@marks.lasts(1)
def test_operating(package):
    in_turn(STEPS, Site())
