"""What the page says about ports, on an agent that has a private and a public address."""
from harness import Steps, eventually, expect, shell, wait

from .cluster import NODE, SERVER, agent, job_file, run, running

PUBLIC = 'client { host_network "public" { cidr = "198.51.100.1/32" } }\n'
PORTS = 'network {\nport "db" {}\nport "web" { host_network = "public" }\n}'

CHECKS = Steps()


def add_public_address():
    """Call this before the browser starts: Chromium aborts its requests whenever the host's addresses change."""
    # Below an MTU of 1280 a link has no IPv6, whose link-local address would appear a second or two later.
    shell("ip link add public mtu 1200 up type bridge && ip address add 198.51.100.1/32 dev public")


@CHECKS.add
def public_ports(browser, cluster, folder):
    """Only the port that answers on a public address is marked"""
    both = agent(cluster.program, "exposed", 1, SERVER % (1, "") + NODE % (2000, 2048) + PUBLIC).start()
    eventually(lambda: run(both, job_file("shop", group=PORTS)))
    allocation = wait("the task", lambda: running(both, "shop"))[0]["ID"]
    browser.open(both, f"allocations/{allocation}")
    browser.sees("Port db", "Port web", "198.51.100.1", "Public address")
    expect(browser.text().count("Public address"), 1)
    # Nothing says that either port speaks HTTP.
    expect(browser.count("main a[href^='http://']"), 0)
    browser.go("public")
    browser.sees("What is public", "198.51.100.1:")
    expect(browser.text().count("Public address"), 1)
    browser.driver.get("about:blank")
    both.ask("job/shop", method="DELETE")
    wait("its end", lambda: both.ask(f"allocation/{allocation}")["ClientStatus"] == "complete")
    both.kill()
