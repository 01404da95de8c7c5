"""Every page, in both themes and on a phone: audited, and photographed on request."""
from .cluster import running

LOOKS = {"light": ("light", 1360, 860), "dark": ("dark", 1360, 860), "phone": ("light", 390, 844)}


def show(browser, name, folder, looks=None):
    """Audits what is open now. Two looks cover both themes and both widths."""
    browser.settle()
    for look in looks or (LOOKS if folder else ["dark", "phone"]):
        browser.look(*LOOKS[look])
        if folder:
            browser.picture(f"{folder}/{name}-{look}.png")
        browser.audit()
    browser.look()


def pages(cluster):
    """Name, path, and a text that shows that the page is complete."""
    web = running(cluster.first, "web")[0]["ID"]
    worker = cluster.first.ask("job/worker/allocations")[0]["ID"]
    return [
        ("overview", "", "QUEUE_URL"), ("jobs", "jobs", "metrics"), ("job", "jobs/api@default", "canary"),
        ("periodic", "jobs/backup@default", "Runs daily"), ("logs", "jobs/web@default/logs", "slow query"),
        ("versions", "jobs/api@default/versions", "MemoryMB"),
        ("history", "jobs/database@default/evaluations", "16384"),
        ("usage", "jobs/web@default/history?since=1h", "on average"),
        ("definition", "jobs/web@default/definition", "raw_exec"), ("edit", "jobs/web@default/edit", "spread"),
        ("allocation", f"allocations/{worker}", "Exit Code: 3"), ("files", f"allocations/{web}/fs/main", "local"),
        ("shell", f"allocations/{web}/shell", "Shift+Tab"), ("nodes", "clients", "cedar"),
        ("node", f"clients/{cluster.node_id('atlas')}", "raw_exec"), ("servers", "servers", "server3"),
        ("services", "services", "public"), ("service", "services/web@default", "atlas"),
        ("variables", "variables", "nomad/jobs/web"), ("variable", "variables/var/nomad/jobs/web@default", "DB_USER"),
        ("timeline", "history", "QUEUE_URL"), ("job-timeline", "jobs/worker@default/history", "exited with code 3"),
        ("https", "https", "nomad ingress init"),
        ("volumes", "storage", "volume status"), ("access", "settings/tokens", "no ACLs"),
    ]


def every_page(browser, cluster, folder):
    for name, path, text in pages(cluster):
        browser.go(path)
        if name == "shell":
            browser.click("Open the shell")
        browser.sees(text, scope="main")
        show(browser, name, folder)
    browser.go("")
    browser.click("Promote")
    show(browser, "dialog", folder)
    browser.click("Cancel")
    browser.click("Search")
    show(browser, "search", folder)
    browser.click("Close")
