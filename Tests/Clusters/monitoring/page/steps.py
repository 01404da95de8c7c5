"""Steps that can cost a service or its data say so first, in the page's dialogs and in the command alike."""
import pathlib

from harness import Steps, expect, expect_in, sandbox, wait

from . import looks
from .cluster import CHECKED, HTTPD, NODE, SERVER, agent, job_file, run, running

VOLUME = 'volume "data" {\n type = "host"\n source = "pgdata"\n}'
SPECIFICATION = 'type = "host"\nname = "pgdata"\nplugin_id = "mkdir"\nnode_id = "%s"\n'
TEMPLATE = """template {
        destination = "local/env"
        data = "{{ with nomadVar \\"shop/db\\" }}{{ .password }}{{ end }}"
      }
      env {"""

CHECKS = Steps()


def nomad(cluster, line, text="", status=0):
    return cluster.ash.run(pathlib.Path(cluster.program).with_name("nomad"), line.split(), text, status)


@CHECKS.add
def names(browser, cluster, folder):
    """The command takes the names of nodes, volumes, jobs and instances"""
    node = NODE.replace('"127.0.0.1:4647", "127.0.0.2:4647", "127.0.0.3:4647"', '"127.0.0.41:4647"') % (4000, 4096)
    quick = ' heartbeat_grace = "8s"\n min_heartbeat_ttl = "2s"\n'
    server = SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, quick)
    ash = cluster.ash = agent(cluster.program, "ash", 41, node + server).start()
    cluster.cedar = agent(cluster.program, "cedar", 42, node).start()
    wait("the nodes", lambda: [each["Status"] for each in ash.ask("nodes")] == ["ready"] * 2)
    ash.await_root_key()
    expect("Warning" in nomad(cluster, "volume create -", SPECIFICATION % "cedar"), False)
    run(ash, job_file("db", group=VOLUME))
    run(ash, job_file("web", count=2, canaries=1))
    wait("the jobs", lambda: len(running(ash, "db") + running(ash, "web")) == 3)
    for line in ("node status cedar", "status cedar", "alloc status db", "alloc status -namespace=* db"):
        expect_in(nomad(cluster, line), "= cedar")
    expect_in(nomad(cluster, "volume status -type host -node cedar"), "pgdata")
    expect_in(nomad(cluster, "volume status pgdata"), "Host Path")
    expect_in(nomad(cluster, "node meta read -node-id cedar"), "All Meta")
    expect_in(nomad(cluster, "alloc logs web", status=1), "matched 2 allocations", "web.app[0]", "web.app[1]")
    wait("its output", lambda: "listening" in nomad(cluster, "alloc logs web.app[1]"))
    expect_in(nomad(cluster, "node status brich", status=1), "No host has this name")


def drain_says(browser, cluster, sentence):
    browser.go("clients")
    browser.click("cedar")
    browser.click("Drain")
    browser.sees(sentence, scope="dialog")
    expect_in(nomad(cluster, "node drain -enable cedar", "n\n"), sentence, "Canceling")


@CHECKS.add
def no_port(browser, cluster, folder):
    """A service without a port shows only its address"""
    run(cluster.ash, job_file("bare", group='service {\n name = "bare"\n provider = "nomad"\n address = "10.1.2.3"\n}'))
    browser.open(cluster.ash, "services")
    browser.until(lambda: expect(browser.text("td .place"), "10.1.2.3"))
    cluster.ash.ask("job/bare?purge=true", method="DELETE")


@CHECKS.add
def data(browser, cluster, folder):
    """A drain, a second volume of one name and a deletion name the job and the data that they touch"""
    ash = cluster.ash
    browser.open(ash)
    drain_says(browser, cluster, "Job db cannot move: its volume pgdata is on cedar.")
    browser.sees("nomad node drain -enable -move-volumes=HOST cedar", scope="dialog")
    looks.show(browser, "drain", folder)
    browser.go("storage")
    browser.click("New volume")
    browser.fill("Name", "other")
    browser.has("dialog .loading, dialog .notice", 0)
    browser.fill("Name", "pgdata")
    twin = "A volume named pgdata exists already, on cedar."
    browser.sees(twin, scope="dialog")
    browser.click("Cancel")
    expect_in(nomad(cluster, "volume create -", SPECIFICATION % "ash"), twin)
    expect_in(nomad(cluster, "volume status -type host pgdata", status=1), "matched multiple")
    drain_says(browser, cluster, "Job db will get another volume named pgdata, on ash. Its data stays on cedar.")
    used = running(ash, "db")[0]["NodeID"]
    spare = next(each["ID"] for each in ash.ask("volumes?type=host") if each["NodeID"] != used)
    browser.go(f"storage/volumes/dynamic/{spare}@default")
    browser.sees("db", scope="section[aria-label='Named by']")
    browser.click("Delete")
    fate = "What needs it gets the volume of that name on cedar, with other data."
    browser.sees("named by the job db", fate, scope="dialog")
    browser.go("")
    expect_in(nomad(cluster, f"volume delete -type host {spare}"), "named by the job db", fate)
    return "status of 404"


def deployed(server, version):
    return wait(f"v{version}", lambda: (found := server.ask("job/web/deployment"))["JobVersion"] == version
                and found["Status"] == "successful")


def deploy(cluster, version, memory):
    run(cluster.ash, job_file("web", count=2, canaries=1, memory=memory))
    wait("the promotion", lambda: cluster.ash.ask("job/web/deployment")["TaskGroups"]["app"]["HealthyAllocs"] == 1)
    nomad(cluster, "job promote -detach web")
    deployed(cluster.ash, version)


@CHECKS.add
def going_back(browser, cluster, folder):
    """A revert says that it waits for canaries, and can do without them"""
    ash = cluster.ash
    deployed(ash, 0)
    deploy(cluster, 1, 128)
    browser.go("jobs/web@default/versions")
    browser.click("Revert")
    browser.sees("keep serving until you promote them", scope="dialog")
    looks.show(browser, "revert", folder)
    browser.click("Skip the canaries")
    browser.confirm("nomad rollback -skip-canary web 0")
    deployed(ash, 2)
    nomad(cluster, "job revert -detach -skip-canary web 1")
    deployed(ash, 3)
    expect(ash.ask("job/web")["TaskGroups"][0]["Tasks"][0]["Resources"]["MemoryMB"], 128)
    expect_in(ash.ask("job/web/submission?version=3")["Source"], "canary = 1")


@CHECKS.add
def domains(browser, cluster, folder):
    """A revert names the domains that it drops"""
    service = 'service {\n name = "site"\n provider = "nomad"\n tags = ["traefik.enable=true", "%s"]\n}'
    for rule in ("Host(`a.test`)", "Host(`a.test`) || Host(`b.test`)"):
        run(cluster.ash, job_file("site", group=service % f"traefik.http.routers.site.rule={rule}"))
    browser.go("jobs/site@default/versions")
    browser.click("Revert")
    browser.sees("b.test would no longer be served.", scope="dialog")
    browser.misses("a.test", scope="dialog")
    browser.click("Cancel")
    browser.go("")
    cluster.ash.ask("job/site?purge=true", method="DELETE")
    return "status of 404"


@CHECKS.add
def scaling(browser, cluster, folder):
    """After a scaling the file is marked as out of date, and can be run without undoing that"""
    ash = cluster.ash
    browser.go("jobs/web@default/definition")
    browser.sees("count = 2")
    expect("was scaled" in browser.text(), False)
    nomad(cluster, "job scale -detach web 3")
    deployed(ash, 4)
    browser.click("Edit")
    browser.sees("Group app was scaled to 3 instances")
    browser.click("Plan")
    browser.sees("has a count of 3 now, and this file sets it to 2")
    looks.show(browser, "scaled", folder)
    browser.click("Keep the current counts")
    browser.sees("nomad job run -preserve-counts")
    browser.misses("this file sets it")
    browser.click("Run")
    wait("the version", lambda: ash.ask("job/web")["Version"] == 5)
    expect(ash.ask("job/web")["TaskGroups"][0]["Count"], 3)
    said = nomad(cluster, "job run -detach -", job_file("web", count=2))
    expect_in(said, "Group app was scaled to 3, and this file sets it to 2")
    return "status of 404"


@CHECKS.add
def secrets(browser, cluster, folder):
    """Editing a variable shows no value, names the jobs that restart, and takes a .env file"""
    ash = cluster.ash
    ash.ask("var/shop/db", {"Items": {"password": "correct horse"}}, "PUT")
    ash.ask("var/shop/d", {"Items": {"a": "b"}}, "PUT")
    run(ash, job_file("app").replace("env {", TEMPLATE))
    browser.go("variables/var/shop/d@default")
    browser.sees("No job names this path")
    browser.go("variables/var/shop/db@default")
    browser.sees("app", scope="section[aria-label='Read by']")
    browser.click("Edit")
    browser.sees("Saving restarts the tasks of app", scope="dialog")
    shown = "return [...document.querySelectorAll('textarea, input')].map(each => each.value).join()"
    expect("horse" in browser.script(shown) + browser.driver.page_source, False)
    browser.click("Paste a .env")
    label = "Lines of a .env file, which replace items of the same key"
    browser.fill(label, "A=1\nnonsense")
    browser.click("Save")
    browser.sees("Line 2 of the .env text", scope="dialog")
    browser.fill(label, "# mail\nexport HOST=a#b # c\nKEY=\"x\\ny # z\"\r\nEMPTY=\nRAW='a\\n'\n")
    looks.show(browser, "variable-edit", folder)
    browser.click("Save")
    browser.sees("EMPTY", scope="table")
    expect(ash.ask("var/shop/db")["Items"],
           {"password": "correct horse", "HOST": "a#b", "KEY": "x\ny # z", "EMPTY": "", "RAW": "a\\n"})


@CHECKS.add
def secret_blocks(browser, cluster, folder):
    """A job with a secret block is a reader, and saving an item that it reads restarts it"""
    ash = cluster.ash
    ash.ask("var/nomad/jobs/mailer", {"Items": {"WORD": "older", "WORD__2": "old"}}, "PUT")
    secret = 'secret "s" {\nprovider = "nomad"\npath = "nomad/jobs/mailer"\n}\nenv {\nWORD = "${secret.s.WORD__2}"'
    run(ash, job_file("mailer", memory=32).replace("env {", secret))
    wait("the release", lambda: ash.ask("job/mailer")["Stable"])
    browser.go("variables/var/nomad/jobs/mailer@default")
    browser.sees("mailer", scope="section[aria-label='Read by']")
    browser.click("Edit")
    browser.click("Paste a .env")
    browser.fill("Lines of a .env file, which replace items of the same key", "WORD=new")
    browser.sees("Saving restarts app of mailer", scope="dialog")
    browser.click("Save")
    wait("the restart", lambda: [each["JobVersion"] for each in running(ash, "mailer")] == [1])
    ash.ask("job/mailer?purge=true", None, "DELETE")


@CHECKS.add
def second_writer(browser, cluster, folder):
    """Scaling warns before a volume gets a second writer"""
    browser.go("jobs/db@default")
    browser.click("Scale")
    browser.sees("It now has 1 instance", scope="dialog")
    browser.has("dialog .notice", 0)
    browser.fill("Instances", "2")
    browser.sees('can write to the volume "pgdata" at once', scope="dialog")
    browser.click("Cancel")


@CHECKS.add
def schedules(browser, cluster, folder):
    """Stop and Run now name the runs that go on, and a disabled schedule promises no run"""
    top = 'type = "batch"\nperiodic {\n crons = ["@yearly"]\n prohibit_overlap = true\n enabled = %s\n}'
    run(cluster.ash, job_file("dump", memory=32, top=top % "true"))
    browser.go("jobs/dump@default")
    browser.sees("Scheduled", scope=".heading")
    browser.click("Run now")
    browser.has("dialog .loading, dialog .notice", 0)
    browser.confirm("nomad job periodic force dump")
    child = cluster.ash.ask("jobs?prefix=dump/")[0]["ID"]
    for label, sentence in (("Run now", "this run begins beside"), ("Stop", "go on until you stop them too:")):
        browser.click(label)
        browser.sees(f"{sentence} {child}", scope="dialog")
        browser.click("Cancel")
    nomad(cluster, f"job stop -detach {child}")
    run(cluster.ash, job_file("dump", memory=32, top=top % "false"))
    browser.sees("Not scheduled", "Its schedule is disabled", scope=".heading")


@CHECKS.add
def editing(browser, cluster, folder):
    """The editor has the variables of the current version, however they were given, and marks an overtaken draft"""
    text = 'variable "a" { type = string }\nvariable "b" { type = list(string) }\n'
    text += job_file("tagged", count=0, top="meta {\n a = var.a\n b = var.b[0]\n}")
    file = pathlib.Path(sandbox.HOME, "tagged.vars")
    file.write_text('a = <<EOT\n{ b = 1\nEOT\n# (\nb = [\n  "]",\n]\n')
    for options in ("", "-var a=[::]:80", '-var a=${HOME}%{x} -var b=["c"]'):
        browser.go("jobs")
        browser.sees("Jobs", scope="h1")
        nomad(cluster, f"job run -detach -var-file {file} {options} -", text)
        browser.go("jobs/tagged@default/edit")
        browser.click("Plan")
        browser.sees("Nothing differs")
    browser.fill("One on each line, as in a -var-file", 'a = "mine"\nb = ["c"]')
    nomad(cluster, f"job run -detach -var-file {file} -var a=theirs -", text)
    browser.sees("You began this draft at v2")
    browser.click("Plan")
    browser.sees("theirs → mine")


@CHECKS.add
def search(browser, cluster, folder):
    """The search finds volumes and images, and a job's page leads to what it uses"""
    task = {"Name": "t", "Driver": "docker", "Config": {"image": "postgres:15"}}
    cluster.ash.ask("jobs", {"Job": {"ID": "idle", "TaskGroups": [{"Name": "g", "Count": 0, "Tasks": [task]}]}})
    for text, found in (("pgd", "pgdata"), ("gres:1", "idle")):
        browser.click("Search")
        browser.fill("Search", text)
        browser.sees(found, scope="#found")
        browser.click("Close")
    browser.go("jobs/idle@default/versions")
    browser.sees("postgres:15", scope=".version .summary")
    browser.go("jobs/app@default")
    browser.click("shop/db")
    browser.sees("password")
    # A release looks for its commit in its source, which this job lacks.
    return "job/idle/submission.* status of 404"


@CHECKS.add
def life(browser, cluster, folder):
    """A job's page has its checks and events, and a drain names a job that fits on no other node"""
    ash = cluster.ash
    tie = 'constraint {\n attribute = "${node.unique.name}"\n regexp = "^ced"\n}'
    run(ash, job_file("shop", HTTPD, count=2, top=tie, group=CHECKED % ("shop", 'provider = "nomad"')))
    wait("the deployment", lambda: (ash.ask("job/shop/deployment") or {}).get("Status") == "successful")
    (cluster.cedar.data / "alloc" / running(ash, "shop")[0]["ID"] / "main/local/www/health").unlink()
    browser.go("jobs/shop@default")
    browser.sees("0 of 1", "1 of 1", scope="td[data-title=Checks]")
    browser.sees("main on cedar", scope=".events")
    looks.show(browser, "checks", folder)
    drain_says(browser, cluster, "Job shop cannot move: no other host meets its constraints")


@CHECKS.add
def last_instance(browser, cluster, folder):
    """A drain names a job whose other instances fail their checks"""
    ash = cluster.ash
    spread = 'spread { attribute = "${node.unique.name}" }'
    run(ash, job_file("cart", HTTPD, count=2, memory=32, top=spread, group=CHECKED % ("cart", 'provider = "nomad"')))
    wait("the deployment", lambda: (ash.ask("job/cart/deployment") or {}).get("Status") == "successful")
    other = next(each for each in running(ash, "cart") if each["NodeName"] == "ash")
    (ash.data / "alloc" / other["ID"] / "main/local/www/health").unlink()
    wait("the failure", lambda: any(each.get("FailingChecks") for each in running(ash, "cart")))
    drain_says(browser, cluster, "Job cart works only on cedar: its other instances fail their checks")


@CHECKS.add
def end(browser, cluster, folder):
    """A drain by name moves what can move, and the volume of a lost node is not shown as ready"""
    browser.driver.get("about:blank")
    nomad(cluster, "node drain -enable -yes -detach cedar")
    wait("the database to stop", lambda: not running(cluster.ash, "db"))
    cluster.cedar.kill()
    browser.open(cluster.ash, "storage")
    browser.sees("Host down", scope="table")
    browser.click("cedar")
    browser.click("Forget")
    browser.sees("The data of pgdata stays on cedar.", scope="dialog")
    browser.driver.get("about:blank")
    cluster.ash.kill()
