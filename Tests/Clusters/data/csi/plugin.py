"""A CSI plugin that mounts for real and fails on demand. Usage: plugin.py STORE NODE [attach] [stage] [zone=NAME]

STORE is a directory that all instances share, as they would a storage system:

    volumes/ID        the data
    attached/ID@NODE  exists while the volume is attached to the node
    calls             one line of JSON for each call about a volume
    violations        one line for each call that the CSI specification forbids at that moment
    fail-METHOD       makes that method fail
    pretend           makes NodePublishVolume succeed without mounting
    hold-METHOD       delays the answer of that method, after its work is done; `held` then names the node
"""
import concurrent.futures
import json
import os
import pathlib
import shutil
import subprocess
import sys
import time

import grpc

STORE, NODE, OPTIONS = pathlib.Path(sys.argv[1]), sys.argv[2], sys.argv[3:]
ZONE = [option[5:] for option in OPTIONS if option.startswith("zone=")]


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, value):
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    if isinstance(value, dict):
        return b"".join(field(number, field(1, key) + field(2, each)) for key, each in value.items())
    value = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(value)) + value


class Message:
    def __init__(self, data):
        self.fields, rest = {}, iter(data)

        def number(first):
            return first if first < 128 else first & 127 | number(next(rest)) << 7

        for first in rest:
            key, value = number(first), number(next(rest))
            self.fields.setdefault(key >> 3, []).append(bytes(next(rest) for _ in range(value)) if key & 7 else value)

    def get(self, number, default=b""):
        return self.fields.get(number, [default])[0]

    def text(self, number):
        return self.get(number).decode()

    def part(self, number):
        return Message(self.get(number))

    def map(self, number):
        return {Message(each).text(1): Message(each).text(2) for each in self.fields.get(number, [])}


def require(condition, violation):
    if not condition:
        with open(STORE / "violations", "a") as file:
            file.write(f"{NODE}: {violation}\n")
        raise RuntimeError(violation)


def mounts():
    """The source directory of each mount point."""
    return {line.split()[4]: line.split()[3] for line in pathlib.Path("/proc/self/mountinfo").read_text().splitlines()}


def mount(source, target):
    if target not in mounts():
        subprocess.run(["/bin/busybox", "mount", "--bind", source, target], check=True)


def unmount(target):
    if target in mounts():
        subprocess.run(["/bin/busybox", "umount", target], check=True)


def capabilities(*numbers):
    return b"".join(field(1, field(1, field(1, number))) for number in numbers)


def topology(number):
    return b"".join(field(number, field(1, {"zone": zone})) for zone in ZONE)


def answer(method, request):
    volume = request.text(1)
    data, attachments = STORE / "volumes" / volume, [
        each.name.partition("@")[2] for each in (STORE / "attached").iterdir() if each.name.startswith(volume + "@")]
    match method:
        case "Probe":
            return field(1, field(1, 1))
        case "GetPluginInfo":
            return field(1, "stand-in.example") + field(2, "1.2.3")
        case "GetPluginCapabilities":
            return capabilities(1, *[2] * len(ZONE))
        case "ControllerGetCapabilities":
            return capabilities(1, *[2] * ("attach" in OPTIONS))
        case "NodeGetCapabilities":
            return capabilities(*[1] * ("stage" in OPTIONS))
        case "NodeGetInfo":
            return field(1, NODE) + topology(3)
        case "CreateVolume":
            (STORE / "volumes" / f"x-{volume}").mkdir(exist_ok=True)
            (STORE / "volumes" / f"x-{volume}").chmod(0o777)
            places = b"".join(field(5, each) for each in request.part(7).fields.get(1, [])[:1])
            return field(1, field(1, request.part(2).get(1, 0)) + field(2, f"x-{volume}")
                         + field(3, request.map(4)) + places)
        case "ValidateVolumeCapabilities":
            data.stat()
            return field(1, b"".join(field(2, each) for each in request.fields[3]))
        case "DeleteVolume":
            require(not attachments, f"{volume} is deleted while attached")
            shutil.rmtree(data, ignore_errors=True)
        case "ControllerPublishVolume":
            require("attach" in OPTIONS, "this plugin does not attach")
            require(request.part(3).part(3).get(1) > 2 or set(attachments) <= {request.text(2)},
                    f"{volume} is attached to a second node")
            (STORE / "attached" / f"{volume}@{request.text(2)}").touch()
            return field(1, {"device": "sdx"})
        case "ControllerUnpublishVolume":
            require(request.text(2), f"{volume} is detached from all nodes")
            attachment = STORE / "attached" / f"{volume}@{request.text(2)}"
            require(not attachment.exists() or not attachment.read_text(), f"{volume} is detached while staged")
            attachment.unlink(missing_ok=True)
        case "NodeStageVolume":
            require("stage" in OPTIONS, "this plugin does not stage")
            require(NODE in attachments and request.map(2) == {"device": "sdx"}, f"{volume} is staged unattached")
            (STORE / "attached" / f"{volume}@{NODE}").write_text("staged")
            mount(data, request.text(3))
        case "NodeUnstageVolume":
            base = request.text(2).partition("/staging/")[0]
            require(not any(path.startswith(base + "/per-alloc/") and source.endswith("/" + volume)
                            for path, source in mounts().items()), f"{volume} is unstaged while published")
            unmount(request.text(2))
            if NODE in attachments:
                (STORE / "attached" / f"{volume}@{NODE}").write_text("")
        case "NodePublishVolume":
            require("stage" not in OPTIONS or request.text(3) in mounts(), f"{volume} is published unstaged")
            pathlib.Path(request.text(4)).mkdir(exist_ok=True)
            if not (STORE / "pretend").exists():
                mount(request.text(3) or data, request.text(4))
        case "NodeUnpublishVolume":
            unmount(request.text(2))
            if os.path.exists(request.text(2)):
                os.rmdir(request.text(2))
        case _:
            raise NotImplementedError(method)
    return b""


class Handler(grpc.GenericRpcHandler):
    def service(self, details):
        method = details.method.rpartition("/")[2]

        def handle(data, context):
            if "Volume" in method:
                with open(STORE / "calls", "a") as file:
                    file.write(json.dumps([NODE, method, data.decode("latin-1")]) + "\n")
            if (STORE / f"fail-{method}").exists():
                context.abort(grpc.StatusCode.INTERNAL, "the array is 100% on fire")
            try:
                reply = answer(method, Message(data))
            except FileNotFoundError as error:
                context.abort(grpc.StatusCode.NOT_FOUND, str(error))
            if (STORE / f"hold-{method}").exists():
                (STORE / "held").write_text(NODE)
            while (STORE / f"hold-{method}").exists():
                time.sleep(0.05)
            return reply

        return grpc.unary_unary_rpc_method_handler(handle)


server = grpc.server(concurrent.futures.ThreadPoolExecutor(16), [Handler()])
server.add_insecure_port(os.environ["CSI_ENDPOINT"])
server.start()
server.wait_for_termination()
