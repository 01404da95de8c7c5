"""Cards and USB devices in real engines. sysfs, `nvidia-smi`, NVIDIA's runtime and the CDI file are stand-ins."""
import json
import os
import pathlib
import shutil
import signal
import uuid

from harness import Steps, eventually, expect, expect_in, in_turn, marks, peers, sandbox, shell, wait

from .site import Site, container_task, shows

STEPS = Steps()
CARDS = {"GPU-aa": "Tesla T4", "GPU-bb": "Tesla T4", "GPU-ignored": "Tesla T4"}
# Like NVIDIA's, this runtime adds the cards that the container's variable names, and passes the call on to runc.
RUNTIME = r"""#!/bin/sh
for word; do
  [ "$last" != --bundle ] || python3 -S - "$word/config.json" <<'END' || exit
import json, sys
spec = json.load(open(sys.argv[1]))
for card in dict(each.split("=", 1) for each in spec["process"]["env"])["NVIDIA_VISIBLE_DEVICES"].split(","):
    spec["linux"].setdefault("devices", []).append({"path": f"/dev/{card}", "type": "c", "major": 1, "minor": 5})
json.dump(spec, open(sys.argv[1], "w"))
END
  last=$word
done
exec runc "$@"
"""
# Appends what it has of cards to a file. After a SIGTERM it stays until the file `go` is there.
HOLDER = """trap 'stopping=1' TERM; echo $(ls /dev | grep GPU) >> /alloc/data/seen
    until [ "$stopping" ] && [ -e /alloc/data/go ]; do sleep 0.2; done"""


def write(path, text, mode=0o644):
    pathlib.Path(path).parent.mkdir(parents=True, exist_ok=True)
    pathlib.Path(path).write_text(text + "\n")
    os.chmod(path, mode)


class DeviceSite(Site):
    """`dockerd` is the line that starts Docker, if that is the engine."""

    def __init__(self, options, dockerd):
        home = sandbox.HOME
        shell("""mount -t tmpfs bus /sys/bus && mkdir /run/dev && mount -t tmpfs -o mode=755 dev /run/dev
            cp -ax /dev/. /run/dev && mount --rbind /dev/pts /run/dev/pts && mount --move /run/dev /dev""")
        write(f"{home}/bin/nvidia-smi", f"#!/bin/sh\necho >> {home}/calls\nexec cat {home}/listing", 0o755)
        write(f"{home}/runtime", RUNTIME, 0o755)
        write("/run/cdi/nvidia.json", json.dumps({"cdiVersion": "0.5.0", "kind": "nvidia.com/gpu", "devices": [
            {"name": card, "containerEdits": {"deviceNodes": [{"path": f"/dev/{card}", "hostPath": "/dev/zero"}]}}
            for card in CARDS]}))
        if os.path.basename(options.engine) != "podman":
            options.engine = f"{home}/dockerd"
            write(options.engine, f'#!/bin/sh\n{dockerd} "$@"', 0o755)
        super().__init__(options)
        self.list_cards(CARDS)
        self.node = self.agent("cards")
        self.node_id = self.node.ask("nodes")[0]["ID"]

    def list_cards(self, cards):
        write(self.home / "listing", "\n".join(f"{card}, {index}, [N/A], 550.54, Enabled, 15360, 70.00, 1590, 5001, "
                                               + CARDS[card] for index, card in enumerate(cards)))

    def add_cards(self):
        write("/sys/bus/pci/devices/0000:01:00.0/vendor", "0x10de")
        write("/sys/bus/pci/devices/0000:01:00.0/class", "0x030200")
        self.reload()

    def reload(self):
        self.node.process.send_signal(signal.SIGHUP)

    def devices(self):
        """Whether each device is healthy, by its ID."""
        models = self.node.ask(f"node/{self.node_id}")["NodeResources"]["Devices"] or []
        return {each["ID"]: each["Healthy"] for model in models for each in model["Instances"]}

    def submit(self, name, device, script=HOLDER, group="g", **more):
        task = container_task(script) | {"KillTimeout": 30 * 10**9} | more
        task["Resources"]["Devices"] = [{"Count": 1} | device]
        self.node.ask("jobs", {"Job": {"ID": name, "TaskGroups": [{
            "Name": group, "Tasks": [task], "RestartPolicy": {"Attempts": 100, "Delay": 10**9}}]}})

    def allocation(self, name):
        """The job's newest allocation."""
        placed = wait(f"the placement of {name}", lambda: self.node.ask(f"job/{name}/allocations"))
        return max(placed, key=lambda each: each["CreateIndex"])

    def file(self, name, file="seen"):
        return self.node.data / "alloc" / self.allocation(name)["ID"] / "alloc/data" / file

    def seen(self, name, starts=1):
        """What the task has seen at each start, once it has started so often."""
        eventually(lambda: expect(len(self.file(name).read_text().splitlines()) >= starts, True), 180)
        return self.file(name).read_text().splitlines()

    def says(self, name, text):
        eventually(lambda: expect_in(json.dumps(self.allocation(name)["TaskStates"]), text), 180)

    def crash(self, name):
        self.engine.ask(f"/containers/t-{self.allocation(name)['ID']}/kill", b"")

    def command(self, *words):
        return self.node.run(self.options.cli, list(words))


@STEPS.add
def a_host_without_cards_starts_no_process(site):
    write("/sys/bus/pci/devices/0000:00:02.0/vendor", "0x8086")
    site.submit("first", {"Name": "gpu", "Constraints": [
        {"LTarget": "${device.model}", "Operand": "=", "RTarget": "Tesla T4"},
        {"LTarget": "${device.attr.memory}", "Operand": ">=", "RTarget": "10 GiB"}]})
    eventually(lambda: expect_in(site.command("job", "status", "first"), 'needs the device "gpu"'))
    expect([site.devices(), (site.home / "calls").exists()], [{}, False])


@STEPS.add
@shows("docker.nvidia_runtime")
def each_task_has_a_card_of_its_own(site):
    site.add_cards()
    expect(site.seen("first"), ["GPU-aa"])
    site.submit("second", {"Name": "nvidia/gpu"}, Env={"NVIDIA_VISIBLE_DEVICES": "GPU-aa"})
    expect(site.seen("second"), ["GPU-bb"])
    site.submit("third", {"Name": "nvidia/gpu/Tesla T4"})
    eventually(lambda: expect_in(site.command("job", "status", "third"), "more devices than are free"))
    holder = site.allocation("second")["ID"]
    rows = [" ".join(line.split()) for line in site.command("node", "status", site.node_id).splitlines()]
    expect_in(rows, f"nvidia/gpu/Tesla T4 GPU-bb {holder[:8]} healthy")
    expect_in(site.command("alloc", "status", holder), "GPU-bb")


@STEPS.add
def a_card_is_passed_on_only_when_its_holder_has_ended(site):
    site.node.ask("job/third", method="DELETE")
    ended, release = site.allocation("first")["ID"], site.file("first", "go")
    # A renamed group gets the card at once, and has no former allocation to wait for.
    site.submit("first", {"Name": "gpu"}, group="renamed")
    site.says("first", "which has the same device")
    release.touch()
    expect(site.seen("first"), ["GPU-aa"])
    started = site.allocation("first")["ID"]
    times = eventually(lambda: [[event["Time"] for event in site.node.ask(f"allocation/{each}")["TaskStates"]["t"][
        "Events"] if event["Type"] == kind][0] for each, kind in ((ended, "Terminated"), (started, "Started"))])
    expect(times, sorted(times))


@STEPS.add
def a_task_waits_for_a_card_that_is_gone(site):
    site.list_cards(["GPU-aa"])
    site.crash("second")
    site.says("second", "GPU-bb is gone")
    expect(site.seen("second"), ["GPU-bb"])
    eventually(lambda: expect(site.devices(), {"GPU-aa": True}))
    site.list_cards(CARDS)
    expect(site.seen("second", 2), ["GPU-bb"] * 2)


@STEPS.add
def a_reboot_keeps_the_assignment(site):
    for name in ("first", "second"):
        eventually(lambda: expect(site.allocation(name)["TaskStates"]["t"]["State"], "running"), 180)
    site.node.kill()
    for container in site.engine.containers():
        site.engine.request(f"/containers/{container}/kill", b"")
    write(site.home / "boot_id", str(uuid.uuid4()))
    shell(f"mount --bind {site.home}/boot_id /proc/sys/kernel/random/boot_id")
    site.list_cards(reversed(CARDS))
    site.node.start()
    expect([site.seen("second", 3), site.seen("first", 2)], [["GPU-bb"] * 3, ["GPU-aa"] * 2])


def plug(port, vendor, number):
    directory = f"/sys/bus/usb/devices/{port}"
    for name, text in {"idVendor": vendor, "idProduct": "0030", "serial": "DE211753",
                       "uevent": f"DEVNAME=bus/usb/001/00{number}",
                       f"{port}:1.0/tty/ttyACM{number}/uevent": f"DEVNAME=ttyACM{number}"}.items():
        write(f"{directory}/{name}", text)
    shell(f"""mkdir -p /dev/bus/usb/001 && rm -f /dev/bus/usb/001/00{number} /dev/ttyACM{number}
        mknod /dev/bus/usb/001/00{number} c 1 5 && mknod /dev/ttyACM{number} c 1 5""")


@STEPS.add
def a_usb_device_follows_its_task_to_another_port(site):
    plug("1-1", "1cf1", 1)
    plug("1-2", "046d", 2)
    site.reload()
    site.submit("stick", {"Name": "1cf1/usb/0030"},
                "echo $USB_VISIBLE_DEVICES /dev/ttyACM* /dev/bus/usb/*/* >> /alloc/data/seen; exec sleep 999")
    expect(site.seen("stick"), ["1cf1:0030:DE211753 /dev/ttyACM1 /dev/bus/usb/001/001"])
    expect([each for each in site.devices() if "GPU" not in each], ["1cf1:0030:DE211753"])
    shutil.rmtree("/sys/bus/usb/devices/1-1")
    plug("1-3", "1cf1", 3)
    site.crash("stick")
    expect(site.seen("stick", 2)[1], "1cf1:0030:DE211753 /dev/ttyACM3 /dev/bus/usb/001/003")


@STEPS.add
def an_exec_task_opens_its_own_device_and_no_other(site):
    plug("1-4", "1cf1", 4)
    write("/sys/bus/usb/devices/1-4/serial", "SECOND")
    # The runtime allows a few devices anyway, such as /dev/zero. /dev/kmsg is not among them.
    shell("rm /dev/ttyACM4 && mknod -m 600 /dev/ttyACM4 c 1 11")
    site.reload()
    script = "echo /dev/ttyACM* $(: >>/dev/ttyACM4 && echo opens) >> /alloc/data/seen; exec sleep 999"
    site.submit("plain", {"Name": "1cf1/usb"}, Driver="exec", Config={"command": "/bin/sh", "args": ["-c", script]})
    expect(site.seen("plain"), ["/dev/ttyACM4 opens"])


def a_card_that_the_engine_would_leave_out_is_unhealthy(site, reason):
    site.add_cards()
    eventually(lambda: expect(site.devices(), {"GPU-aa": False, "GPU-bb": False}))
    expect_in(site.command("node", "status", site.node_id), reason)


@marks.engines("docker", "podman-5")
def test_devices(options):
    in_turn(STEPS, DeviceSite(options, f"exec dockerd --add-runtime cards={sandbox.HOME}/runtime"))


@marks.engines("docker", "podman-4")
def test_engine_without_a_way_to_cards(options):
    site = DeviceSite(options, "exec dockerd")
    a_card_that_the_engine_would_leave_out_is_unhealthy(site, "Podman 5.4" if site.engine.is_podman else "nvidia-ctk")
    a_usb_device_follows_its_task_to_another_port(site)


@marks.peers("docker-26")
@marks.engines("docker")
def test_docker_with_cdi(options):
    root = peers.path("docker-26")
    write(f"{sandbox.HOME}/daemon.json", '{"features": {"cdi": true}}')
    shell(f"mount -t overlay -o lowerdir={root}/usr:/usr programs /usr")
    site = DeviceSite(options, f"exec dockerd --config-file {sandbox.HOME}/daemon.json")
    expect(site.engine.version[:3], "26.")
    in_turn(STEPS, site)
