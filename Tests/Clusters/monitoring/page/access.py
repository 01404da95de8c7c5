"""Signing in, and buttons that follow rights: with ACLs, and with an operator's token."""
import gzip
import pathlib
import re
import socket
import subprocess

from harness import Steps, eventually, expect, sandbox, wait

from . import looks
from .cluster import NODE, SERVER, agent, job_file, run, running
from .flows import ENTER, paste

CHECKS = Steps()


def start(cluster, name, number, settings):
    node = NODE.replace('"127.0.0.1:4647", "127.0.0.2:4647", "127.0.0.3:4647"', f'"127.0.0.{number}:4647"')
    server = SERVER.replace('retry_join = ["127.0.0.1:4648"]', "")
    started = agent(cluster.program, name, number, node % (4000, 4096) + server % (1, "") + settings).start()
    wait("a leader", lambda: started.ask("status/leader"))
    return started


def make_token(server, name, rules):
    server.ask(f"acl/policy/{name}", {"Name": name, "Rules": rules})
    return server.ask("acl/token", {"Name": name, "Type": "client", "Policies": [name]})


def sign_in(browser, secret, label="Token (its secret ID)"):
    browser.fill(label, secret)
    browser.press(ENTER)


def a_link_opens_a_shell_only_with_consent(browser, path):
    browser.go(path)
    browser.sees("Open the shell")
    expect(browser.count(".xterm"), 0)
    browser.click("Open the shell")


def has_shell(browser, server, namespace):
    identifier = server.ask(f"job/web/allocations?namespace={namespace}")[0]["ID"]
    a_link_opens_a_shell_only_with_consent(browser, f"allocations/{identifier}/shell")
    browser.has(".xterm textarea:focus", 1)
    browser.press("exit 7", ENTER)
    browser.sees("ended with code 7")


def administer(browser, server, folder):
    browser.go("settings/tokens")
    browser.click("New token")
    browser.fill("Name", "ada")
    browser.fill("Expires after (hours; empty for never)", "2")
    browser.click("Policy reader")
    looks.show(browser, "new-token", folder)
    browser.click("Create")
    browser.sees("like a password", scope="dialog")
    made = server.ask("acl/token/self", headers={"X-Nomad-Token": browser.text("dialog p code")})
    expect((made["Name"], made["Policies"], bool(made["ExpirationTime"])), ("ada", ["reader"], True))
    browser.go("servers")
    browser.act("Download a snapshot", "nomad operator snapshot save state.snap")
    archive = wait("the download", (browser.downloads / "state.snap").read_bytes)
    expect(b"state.bin" in gzip.decompress(archive), True)
    browser.go("clients")
    browser.click("Add a host")
    browser.sees("nomadd join-token client", "Waiting for a new host", scope="dialog")
    looks.show(browser, "add-node", folder)


def proposes_shop(browser, path, label):
    browser.go(path)
    browser.click(label)
    browser.sees("shop", scope="dialog .command")
    browser.click("Cancel")


def narrow(browser, server, folder):
    browser.go("jobs/web@shop")
    browser.click("Pin")
    browser.go("")
    browser.choose("Namespace", "shop")
    proposes_shop(browser, "storage", "New volume")
    proposes_shop(browser, "variables", "New variable")
    browser.go("jobs")
    browser.has("tbody tr", 2)
    browser.sees("web", "pinned", scope="tbody tr:first-child")
    looks.show(browser, "namespace", folder)
    browser.act("Stop 2 jobs", "nomad stop -namespace=shop typed && nomad stop -namespace=shop web")
    expect([job["ID"] for job in server.ask("jobs?namespace=*") if not job["Stop"]], ["secret"])


def a_link_replaces_a_token_only_with_consent(browser, server, other):
    headers = {"X-Nomad-Token": other["SecretID"]}
    for answer, expected in (("Keep my token", server.token), ("Replace it", other["SecretID"])):
        link = server.ask("acl/token/onetime", {}, headers=headers)["OneTimeToken"]["OneTimeSecretID"]
        browser.script("sessionStorage.setItem('nomadd.token', arguments[0])", server.token)
        browser.open(server, f"?ott={link}")
        browser.sees("Replace your token?", scope="dialog")
        browser.control(answer, "dialog").click()
        browser.has("dialog[open]", 0)
        expect(browser.script("return sessionStorage.getItem('nomadd.token')"), expected)


@CHECKS.add
def tokens(browser, cluster, folder):
    """With ACLs: a token or a one-time link signs in, buttons follow its rights, and its end loses no text"""
    server = start(cluster, "guarded", 21, 'acl { enabled = true }\nui { label { text = "Production" } }\n')
    server.token = server.ask("acl/bootstrap", {})["SecretID"]
    server.ask("namespace/shop", {"Name": "shop"})
    run(server, job_file("web", top='namespace = "shop"'))
    run(server, job_file("secret"))
    reader = make_token(server, "reader", 'namespace "shop" { policy = "read" }')
    rules = 'namespace "shop" {\n policy = "write"\n capabilities = ["alloc-node-exec"]\n}\nnode { policy = "read" }'
    writer = make_token(server, "writer", rules)

    browser.open(server, "jobs/web@shop")
    sign_in(browser, "00000000-0000-4000-8000-000000000000")
    browser.sees("This token is unknown", "Production")
    looks.show(browser, "sign-in", folder)
    sign_in(browser, reader["SecretID"])
    browser.sees("1 of 1 running", "reader")
    browser.refuses("Stop", "submit-job in the namespace shop")
    browser.refuses("Restart", "alloc-lifecycle")
    browser.click("Logs", ".tabs")
    browser.sees("cannot be shown")
    browser.go("variables")
    browser.refuses("New variable", "variables-write")
    browser.sees("Hidden from your token")
    expect("0 variables" in browser.text(), False)
    browser.go("servers")
    browser.sees("Hidden from your token")
    browser.refuses("Download a snapshot", "management token")
    browser.go("services")
    browser.sees("No services that your token may see")
    browser.go("jobs")
    browser.refuses("Run a job", "submit-job")
    browser.has("tbody tr", 1)
    expect(browser.script("return [document.cookie, localStorage.getItem('nomadd.token')]"), ["", None])
    browser.click("reader")
    browser.sees("list-jobs")
    looks.show(browser, "rights", folder)
    browser.refuses("New token", "management token")
    browser.click("Sign out")
    browser.sees("Sign in", scope="h1")

    once = server.ask("acl/token/onetime", {}, headers={"X-Nomad-Token": writer["SecretID"]})
    link = "?ott=" + once["OneTimeToken"]["OneTimeSecretID"]
    browser.open(server, link)
    browser.sees("writer", "guarded")
    expect(browser.path(), "")
    browser.click("guarded", "table[aria-label=Hosts]")
    browser.refuses("Drain", "node:write")
    proposes_shop(browser, "storage", "New volume")
    has_shell(browser, server, "shop")
    browser.go("jobs/run")
    paste(browser, job_file("typed"))
    browser.click("Plan")
    browser.sees("nomad job run -namespace=shop")
    server.ask(f"acl/token/{writer['AccessorID']}", method="DELETE")
    browser.sees("no longer accepted")
    sign_in(browser, server.token)
    browser.sees('job "typed"')
    browser.click("Run")
    browser.sees("Namespace shop", "1 of 1 running")
    administer(browser, server, folder)
    narrow(browser, server, folder)
    a_link_replaces_a_token_only_with_consent(browser, server, make_token(server, "other", 'node { policy = "read" }'))

    browser.script("sessionStorage.clear()")
    browser.open(server, link)
    browser.sees("A link works once")
    browser.driver.get("about:blank")
    server.kill()
    return "status of (403|500)"


@CHECKS.add
def operator(browser, cluster, folder):
    """With an operator's token: all may look, and only who has it may change things or open a shell"""
    server = start(cluster, "shared", 22, 'operator_token = "open-sesame-open-sesame"\n')
    server.token = "open-sesame-open-sesame"
    run(server, job_file("web"))
    wait("the job", lambda: running(server, "web"))
    browser.open(server, "jobs/web@default")
    browser.refuses("Stop", "operator token")
    browser.click("Access")
    sign_in(browser, "open-barley", "Operator token")
    browser.sees("This is not the operator token")
    sign_in(browser, server.token, "Operator token")
    browser.sees("Overview", scope="h1")
    has_shell(browser, server, "default")
    browser.go("jobs/web@default")
    browser.act("Stop", "nomad stop web")
    browser.driver.get("about:blank")
    server.kill()


@CHECKS.add
def first_link(browser, cluster, folder):
    """The link of `nomadd init` opens over HTTPS before there is a leader, and signs in once there is one"""
    def set_up(number, *words):
        home = f"{sandbox.HOME}/secure{number}"
        options = ["--config", home, "--data-dir", f"{home}/data", "--bind", f"127.0.0.{30 + number}"]
        return subprocess.Popen([cluster.program, *words, *options, "--name", f"secure{number}"],
                                **sandbox.log(f"secure{number}"))

    def printed(pattern):
        return wait(pattern, lambda: re.search(pattern, pathlib.Path(sandbox.HOME, "secure1.log").read_text()))[0]

    agents = [set_up(1, "init", "--bootstrap-expect", "3")]
    eventually(lambda: socket.create_connection(("127.0.0.31", 4646)).close())
    browser.driver.get(printed(r"https://\S+ott=\S+"))
    browser.sees("The cluster is forming: 1 of 3")
    expect(browser.path(), "")
    agents += [set_up(number, "join", printed(r"nj1\.s\.\S+")) for number in (2, 3)]
    browser.sees("Leader secure", "3 of 3 servers", "Live")
    browser.go("settings/tokens")
    browser.sees("Management")
    browser.driver.get("about:blank")
    for each in agents:
        each.kill()
    return "exchange"
