"""A laptop and a CI runner that reach only the SSH port of a server: docs/guide/remote.md."""
import os
import re
import subprocess
import textwrap
import types

from guides import reading
from harness import Steps, eventually, expect, expect_in, host, in_turn, marks, sandbox, wait
from jobs.pushed_images.site import Site as ImageSite
from monitoring.page.browser import Browser

JOB = """job "%s" {
  update { min_healthy_time = "1s" }
  group "web" {
    task "web" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo to-output; echo to-errors >&2; exec sleep 9999"]
      }
    }
  }
}
"""
SSHD = """HostKey /root/host-key
AuthorizedKeysFile .ssh/authorized_keys
StrictModes no
DisableForwarding yes
KexAlgorithms curve25519-sha256
SetEnv PATH=/run/bin:/usr/bin:/bin
"""
STEPS = Steps()


class Site:
    def __init__(self):
        self.server, self.laptop, self.runner = (host.Host(name) for name in ("server", "laptop", "runner"))
        self.laptop.run("ssh-keygen -q -t ed25519 -N '' -f key && mkdir .ssh")
        (self.server.root / "sshd.conf").write_text(SSHD)
        # Without PAM, sshd takes an account that has no password for a locked one.
        self.server.run(f"""nomadd init --client
            iptables -A INPUT -i eth0 -p tcp --syn ! --dport 22 -j REJECT
            mount -t tmpfs home /home && useradd -m -p '*' ada && usermod -p '*' root
            for home in /root /home/ada; do install -D {self.laptop.root}/key.pub $home/.ssh/authorized_keys; done
            echo 'echo Welcome' >.bashrc
            ssh-keygen -q -t ed25519 -N '' -f host-key && mkdir /run/sshd
            /usr/sbin/sshd -f /root/sshd.conf -E /root/sshd.log""")
        self.known_host = f"{self.server.address} {(self.server.root / 'host-key.pub').read_text()}"
        (self.laptop.root / ".ssh/known_hosts").write_text(self.known_host)
        (self.laptop.root / ".ssh/config").write_text(
            f"Host shop host1.example.com\nHostName {self.server.address}\nIdentityFile ~/key\n")
        self.server.await_cluster([self.server], [self.server])
        self.server.ask("nomad var put -force root-key is=there")
        (self.laptop.root / "web.nomad.hcl").write_text(JOB % "web")
        self.play(*reading.section("remote.md", "Deploy from a laptop or CI"))

    def play(self, block, folder="."):
        """Runs a transcript on the laptop, whose shell remembers its variables until the transcript ends."""
        def run(command, status):
            return self.laptop.run(f"cd {folder}; . ./.shell\n{command}\nexport -p >.shell", status)

        (self.laptop.root / folder / ".shell").write_text("")
        reading.play(block, run)

    def run(self, commands, status=0, address="ssh://shop", **options):
        return self.laptop.run(f"export NOMAD_ADDR={address}\n{commands}", status, **options)

    def start(self, command, *awaited):
        """Returns the PID of a command in the background and its output, once that has the awaited texts."""
        pid = self.run(f": >output; {command} >output 2>&1 & echo $!").strip()
        return pid, self.await_output(*awaited)

    def await_output(self, *texts):
        eventually(lambda: expect_in((self.laptop.root / "output").read_text(), *texts))
        return (self.laptop.root / "output").read_text()

    def logins(self):
        return (self.server.root / "sshd.log").read_text().count("Accepted publickey")

    def invite(self, options):
        return re.search(r"ni1\.\S+", self.server.run(f"nomad acl invite {options}"))[0]


def await_no_leftovers():
    eventually(lambda: expect([line for line in sandbox.processes().values() if re.match("nomad |ssh ", line)], []), 30)


@STEPS.add
def a_command_logs_in_once_and_carries_streams(site):
    before = site.logins()
    expect_in(site.run("nomad status web"), "running")
    site.run("head -c 3000000 /dev/urandom >sent; nomad alloc exec -job web cat <sent >back; cmp sent back")
    site.run("nomad alloc exec -job web sh -c 'exit 7'", 7)
    pid, _ = site.start("nomad alloc logs -f -tail -n 5 -job web", "to-output")
    site.run(f"kill {pid}")
    expect(site.logins() - before, 4)
    await_no_leftovers()


@STEPS.add
def an_image_is_pushed_from_a_pipe(site):
    ImageSite.write_archive(types.SimpleNamespace(laptop=site.laptop), os.urandom(5 << 20))
    expect_in(site.run("head -c 9999 image.tar | nomad image push -input - app:1", 1), "incomplete")
    expect_in(site.run("cat image.tar | nomad image push -input - app:1"), "Pushed app:1")


@STEPS.add
def the_web_ui_serves_only_its_user_and_ends_with_the_command(site):
    pid, output = site.start("nomad ui -show-url", "Ctrl-C", "ott=")
    url = re.search(r"http://[\d.:]+", output)[0]
    curl = f"curl -si --noproxy '*' -A Mozilla/5.0 {url}"
    expect_in(site.run(f"{curl}/ui/"), "<html")
    expect_in(site.run(f"{curl}/v1/jobs"), "no token")
    expect(site.run(f"! {curl}/ui/", user="nobody"), "")
    allocation = site.server.api("/v1/job/web/allocations")[0]["ID"]
    upgrade = (f"{curl}'/v1/client/allocation/{allocation}/exec?task=web&command=%5B%22true%22%5D&ws_handshake=true' "
               "-m 3 -H 'Connection: Upgrade' -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13' "
               "-H 'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA=='")
    eventually(lambda: expect_in(site.run(f"{upgrade} -H 'Origin: {url}' | head -n 1"), "101"), 20)
    eventually(lambda: expect_in(site.run(f"{upgrade} -H 'Origin: http://127.0.0.1:1' | head -n 1"), "403"), 20)
    site.run(f"kill -9 {pid}")
    await_no_leftovers()


@STEPS.add
def rights_are_those_of_the_user_the_token_or_the_invitation(site):
    expect_in(site.run("nomad job status -token 00000000-0000-4000-8000-000000000000", 1), "Permission denied")
    refusal = site.run("nomad job status", 1, "ssh://ada@shop")
    site.run(f"ssh ada@shop '{refusal.split('on that server: ')[1]}'")
    expect_in(site.run("nomad acl token self", 0, "ssh://ada@shop"), "[deployer]")
    viewer = site.invite("-policy viewer guest")
    expect_in(site.run(f"NOMAD_INVITATION={viewer} nomad acl token self"), "[viewer]")

    expect_in(site.laptop.run(f"nomad acl accept {viewer}", 1), "-address ssh://")
    site.laptop.run(f"nomad cluster add all ssh://shop; nomad acl accept -name guest -address ssh://ada@shop {viewer}")
    expect_in(site.laptop.run("nomad cluster list"), "guest *", "through ssh://ada@shop")
    expect_in(site.laptop.run("nomad acl token self"), "[viewer]")
    expect_in(site.laptop.run("nomad acl token self -cluster all"), "management")


@STEPS.add
def the_next_host_is_tried_when_one_is_dead(site):
    site.server.run("iptables -I INPUT -p tcp --dport 24 -j DROP")
    expect_in(site.run("nomad status web", 0, "ssh://shop:24,ssh://shop:23,ssh://shop"), "running")
    invitation = site.invite("-policy viewer -url ssh://ada@shop:23 -url ssh://ada@shop second")
    expect_in(site.laptop.run(f"NOMAD_INVITATION={invitation} nomad acl token self"), "second")
    expect_in(site.run("nomad status", 1, "ssh://shop:23,ssh://shop:25"), "ssh -p 23 shop", "ssh -p 25 shop")
    expect_in(site.run("nomad status", 1, "ssh://shop,other"), "ssh://user@one,ssh://user@two")


@STEPS.add
def failures_are_explained(site):
    expect_in(site.run("nomad status", 1, "ssh://shop:23"), "Connection refused", "make 'ssh -p 23 shop' work")
    expect_in(site.run("PATH=/run/bin nomad status", 1), "install OpenSSH")
    site.server.run("echo PATH=/nowhere >.bashrc")
    try:
        expect_in(site.run("nomad status", 1), "install or upgrade nomadd")
    finally:
        site.server.run("rm .bashrc")
    await_no_leftovers()
    site.start("nomad job logs -f web", "to-output")
    relay = wait("the relay", lambda: [pid for pid, line in sandbox.processes().items() if line == "nomad ssh-relay "])
    site.server.run(f"kill -9 {relay[0]}")
    site.await_output("The connection to ssh://shop is lost")
    await_no_leftovers()


def commit(machine, job):
    machine.run("""git init -q app && cd app && cat >app.nomad.hcl && git add .
        git -c user.name=Ada -c user.email=ada@example.com commit -qm First""", answer=JOB % job)


@STEPS.add
def git_and_ssh_alone_deploy(site):
    commit(site.laptop, "archived")
    site.play(reading.section("remote.md", "From a Mac or Windows")[0], "app")
    expect(site.server.running("archived"), 1)


@STEPS.add
def the_workflow_fetches_the_command_and_deploys(site):
    workflow, account = reading.section("remote.md", "Deploy from GitHub Actions")
    expect_in((sandbox.ROOT / "deploy/github-actions.yml").read_text(), workflow.text)
    output = account.run(site.server, {"host1.example.com": site.server.address}, then="usermod -p '*' ci")
    settings = {
        "secrets.NOMAD_INVITATION": re.search(r"ni1\.\S{20,}", output)[0],
        "secrets.SSH_KEY": (site.server.root / "ci-key").read_text().strip(),
        "vars.SSH_KNOWN_HOSTS": site.known_host}
    commit(site.runner, "pipeline")
    site.runner.run("rm /run/bin/nomad /run/bin/nomadd")
    head, script = workflow.text.split("run: |\n")
    variables = " ".join(f"{name}='{settings[key]}'" for name, key in re.findall(r"(\w+): \${{ (\S+) }}", head))
    (site.runner.root / "step").write_text(textwrap.dedent(script))
    site.runner.run(f"cd app; {variables} RUNNER_TEMP=$HOME bash -eo pipefail ~/step")
    expect(site.server.running("pipeline"), 1)

    site.runner.run("(umask 077 && cat >key)", answer=settings["secrets.SSH_KEY"] + "\n")
    expect_in(site.runner.run(f"ssh -i key ci@{site.server.address} 'touch ran' </dev/null"), "nomad-ssh-relay")
    site.server.run("test ! -e ~ci/ran")


@STEPS.add
def a_release_installs_the_command_alone(site):
    release = f"{sandbox.HOME}/release"
    sandbox.shell(f"""cd {sandbox.HOME} && mkdir new/licenses && touch new/libraries.txt
        QUICK=1 {sandbox.ROOT}/scripts/pack.sh new release cli && {sandbox.ROOT}/scripts/release-keys.sh keys 2>&1
        {sandbox.ROOT}/scripts/sign.sh keys release file://{release} 2>&1""")
    site.runner.run(f"rm -f /run/bin/nomad /run/bin/nomadd; sh {release}/install.sh cli && .local/bin/nomad version")


@marks.root
def test_remote(options):
    host.prepare(options.bin)
    in_turn(STEPS, Site())


@marks.root
def test_a_browser_turns_on_backups_through_ssh(options):
    host.prepare(options.bin)
    site, browser, repository = Site(), Browser(), f"{sandbox.HOME}/repository"
    # The command has the laptop's files, and the browser's network.
    words = f"nsenter --target {site.laptop.holder.pid} --mount nomad ui -show-url -address ssh://shop".split()
    command = subprocess.Popen(words, env=host.ENVIRONMENT, stdout=subprocess.PIPE, text=True)
    browser.driver.get(command.stdout.readline().split()[-1])
    browser.sees("web", scope="table[aria-label=Jobs]")
    browser.go("storage")
    browser.click("Turn on backups")
    for label, text in (("Repository", repository), ("Password", "horse"), ("Password again", "house")):
        browser.fill(label, text)
    browser.click("Turn on", "dialog")
    browser.sees("passwords differ", scope="dialog")
    browser.fill("Password again", "horse")
    browser.confirm(f"nomad volume backup enable -password-file FILE {repository}")
    site.server.ask(f"RESTIC_PASSWORD=horse restic -r {repository}/state snapshots --no-lock | grep state-global")
