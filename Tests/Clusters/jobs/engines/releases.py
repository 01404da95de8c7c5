"""Updates of a service, whose images are fetched before anything stops."""
from harness import Steps, expect, expect_in, wait

from .registry import ADDRESS, PASSWORD, PRIVATE, USER, digest
from .site import container_task

STEPS = Steps()
LOGIN = [{"username": USER, "password": PASSWORD}]


class Service:
    """A job with the groups `first` and `second`, or only the first. They write the time ten times a second."""
    SCRIPT = "trap exit TERM; while :; do cat /proc/uptime; busybox sleep 0.1; done"

    def __init__(self, agent, name):
        self.agent, self.name = agent, name

    def submit(self, *configs):
        groups = [{"Name": name, "Tasks": [container_task(self.SCRIPT, **config)],
                   "Update": {"MinHealthyTime": 10**8, "AutoRevert": True}}
                  for name, config in zip(("first", "second"), configs)]
        self.index = self.agent.ask("jobs", {"Job": {"ID": self.name, "TaskGroups": groups}})["JobModifyIndex"]
        return self

    def deployment(self, status):
        """Waits until the deployment of the last submission has this status, and returns its description."""
        return wait(f"a {status} deployment", lambda: [
            each["StatusDescription"] for each in self.agent.ask(f"job/{self.name}/deployments")
            if each["JobSpecModifyIndex"] == self.index and each["Status"] == status], 180)[0]

    def running(self):
        return sorted(each["ID"] for each in self.agent.running(self.name) if each["DesiredStatus"] == "run")

    def times(self, allocation):
        log = self.agent.data / f"alloc/{allocation}/alloc/logs/t.stdout.0"
        return [float(line.split()[0]) for line in wait("the output", log.read_text).splitlines()]


@STEPS.add
def a_release_stops_nothing_before_it_has_its_images(site):
    service, registry = Service(site.agent(), "prepared"), site.registry
    service.submit({}, {}).deployment("successful")
    old = service.running()
    quick, slow = {"image": f"{PRIVATE}/private/quick"}, {"image": f"{ADDRESS}/release/slow:1", "force_pull": True}
    gate = registry.hold("release/slow")
    description = service.submit(slow, quick).deployment("failed")
    expect_in(description, 'Failed before anything was stopped: on plain, task "t" of group "second": Failed to pull')
    expect_in(description, "rolling back to job version 0")
    expect(service.submit(slow, quick | {"auth": LOGIN}).deployment("running"), "Deployment is fetching images")
    # This outlasts both one call to the node and the time for which the agent keeps an unused image.
    end = service.times(old[0])[-1] + 12
    wait("twelve more seconds of service", lambda: service.times(old[0])[-1] > end)
    expect(service.running(), old)
    gate.set()
    service.deployment("successful")
    expect(len(set(service.running()) - set(old)), 2)
    expect("Downloading image" in str(service.agent.running(service.name)), False)
    service.agent.stop(service.name)


@STEPS.add
def a_node_finds_the_digest_of_an_image(site):
    def resolve(**body):
        return wait("the answer", lambda: [answer for answer in [site.agent().ask("images/resolve", body)]
                                           if not answer["Busy"]])[0]

    image = f"{PRIVATE}/private/resolved:1"
    expect_in(resolve(Image=image)["Failure"], "Failed to pull")
    found = resolve(Image=image, Username=USER, Password=PASSWORD)
    expect(found["Digest"], digest(site.registry.manifest("private/resolved")))
