"""Steps for requests, errors and latency. Each returns how many orders it should have caused."""
import json
import os

from harness import eventually, expect, expect_in, sandbox, wait
from monitoring.page import access, looks
from monitoring.page.browser import Browser

from .site import PATIENCE
from .steps import SHOP, TENANT

FAIL = "#!/bin/sh\nsleep 0.1\nprintf 'HTTP/1.0 500 Internal Server Error\\r\\n\\r\\n'\n"


def row(site, job):
    return next(each for each in site.ask("overview")["Jobs"] if each["ID"] == job)


def minutes(site, job):
    return (row(site, job)["Traffic"] or {"Minutes": []})["Minutes"]


def failing(site):
    return [each["JobID"] for each in site.ask("overview")["Verdicts"] if each["Kind"] == "ingress-errors"]


def errors(site):
    """Errors need attention while the checks pass, and 404s do not. Strangers and other tenants see nothing."""
    for allocation in site.running("shop", "default"):
        script = site.folder(allocation) / "main/local/cgi-bin/fail"
        script.parent.mkdir()
        script.write_text(FAIL)
        script.chmod(0o755)
    # The issuer counts from its first reading of each proxy.
    wait("the first report", lambda: (row(site, "shop")["Traffic"] or {}).get("IsPartial") is False, PATIENCE, 1)
    site.errors = 0

    def visit():
        for each in site.hosts:
            site.errors += site.get(each, SHOP, "/cgi-bin/fail")[0] >= 500
            expect(site.get(each, TENANT, "/metrics")[0], 404)
        return failing(site)

    expect(wait("the diagnostic", visit, PATIENCE, 1), ["shop"])
    expect_in(" ".join(site.ash.attempt("nomad status")[1].split()), "of its requests fail", "mostly status 500")
    listening = [line.split()[3] for line in site.ash.run("ss -Hltnp").splitlines() if "traefik" in line]
    expect(sorted(listening), ["*:443", "*:80"])
    token = site.ash.run("nomad acl token create -name blog -policy deployer -namespace tenant -json 2>/dev/null")
    seen = str(site.agent.request("/v1/overview", headers={"X-Nomad-Token": json.loads(token)["SecretID"]}))
    expect_in(seen, TENANT, "P95")
    expect("shop" in seen, False)
    eventually(lambda: expect(sum(each["Errors"] for each in minutes(site, "shop")), site.errors), PATIENCE, 1)
    expect(max(each["P95"] for each in minutes(site, "shop")) >= 100, True)
    return 0


def recovery(site):
    """The diagnostic ends with the errors. The counts outlast the server, the issuer and a proxy."""
    site.ash.run(f"nomad alloc restart -namespace ingress {site.running('ingress')[0]['ID']} traefik")
    site.await_served(SHOP)
    latest = minutes(site, "shop")[-1]["At"]

    def has_ended():
        site.await_served(SHOP)
        return not failing(site) and minutes(site, "shop")[-1]["At"] > latest

    wait("the end of the diagnostic", has_ended, PATIENCE, 1)
    expect(sum(each["Errors"] for each in minutes(site, "shop")), site.errors)
    return 0


def missing_proxy(site):
    """A lost host counts as a missing proxy, and its diagnostic names the DNS records."""
    def check():
        expect([row(site, "ingress")[name] for name in ("State", "Running", "Wanted")], ["degraded", 1, 2])
        expect_in(" ".join(site.ash.attempt("nomad status")[1].split()), "A and AAAA records")

    eventually(check, PATIENCE, 1)
    return 0


def pages(folder):
    def in_browser(site):
        """The pages show the application, and nomadd's own jobs and variables only on request or in trouble."""
        os.environ["TMPDIR"] = sandbox.HOME
        if folder:
            os.makedirs(folder, exist_ok=True)
        browser = Browser()
        browser.open(site.agent)
        access.sign_in(browser, site.agent.token)
        for name, path, shown, folded in (
            ("overview", "", "Show 2 jobs of nomadd itself", "certificates"),
            ("https", "https", "2 of 2 proxies serving", "No certificate"),
            ("nodes", "clients", "% used", "Down"), ("jobs", "jobs", "1 degraded", "certificates"),
            ("job", "jobs/shop@default", "of the requests", "traefik."),
            ("services", "services", SHOP, "traefik."), ("variables", "variables", "of nomadd itself", "certs/"),
        ):
            browser.go(path)
            browser.sees(shown, scope="main")
            browser.misses(folded, scope="table")
            looks.show(browser, name, folder)
            browser.look(width=1280)
            browser.audit()
        browser.click(browser.text(".internal"))
        browser.sees("certs/shop_example_com")
        site.ash.run("nomad job stop -detach -namespace ingress certificates")
        browser.go("jobs")
        browser.sees("certificates", scope="table")
        browser.go("https")
        browser.sees("Unknown", "not being counted")
        browser.expect_quiet()
        return 0

    return in_browser
