"""What the agent checks in image archives, and in the images that they hold."""
import contextlib
import hashlib
import io
import json
import pathlib
import shutil
import subprocess
import tarfile
import threading

from harness import Steps, expect, expect_in, fetch, wait

ADDRESS = "127.0.0.1:8001"
TASK = {"Artifacts": [{"GetterSource": f"http://{ADDRESS}/image.bin", "RelativeDest": "local/"}]}
CONFIG = {"image": "repacked:1", "load": "image.bin", "force_pull": True}
# The checks share that address and that name.
TURN = threading.Lock()

STEPS = Steps()


def pack(members, compression=""):
    """Each value of `members` is the content of a file, or the type and the link target of another kind of entry."""
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode=f"w:{compression}") as archive:
        for name, value in members.items():
            entry = tarfile.TarInfo(name)
            entry.mode = 0o755
            if isinstance(value, bytes):
                entry.size = len(value)
                archive.addfile(entry, io.BytesIO(value))
            else:
                entry.type, entry.linkname = value
                archive.addfile(entry)
    return output.getvalue()


def digest(content):
    return "sha256:" + hashlib.sha256(content).hexdigest()


def layer_and_config(site, word, extra=None, **settings):
    """The parts of a busybox image whose variable WORD has this value. `extra` are more members for its layer."""
    busybox = pathlib.Path(shutil.which("busybox")).read_bytes()
    layer = pack({"bin/sh": busybox, **(extra or {})})
    config = {"architecture": site.engine.ask("/version")["Arch"], "os": "linux",
              "config": {"Env": [f"WORD={word}"], **settings},
              "rootfs": {"type": "layers", "diff_ids": [digest(layer)] * 2}}
    return layer, json.dumps(config).encode()


def docker_members(site, word, extra=None, **settings):
    """The repeated layer is a link, as `docker save` writes it."""
    layer, config = layer_and_config(site, word, extra, **settings)
    manifest = [{"Config": "config.json", "RepoTags": [CONFIG["image"]], "Layers": ["1/layer.tar", "2/layer.tar"]}]
    return {"1/layer.tar": layer, "2/layer.tar": (tarfile.SYMTYPE, "../1/layer.tar"), "config.json": config,
            "manifest.json": json.dumps(manifest).encode()}


def oci_members(site, word):
    members = {"oci-layout": b'{"imageLayoutVersion": "1.0.0"}'}

    def add_blob(kind, content):
        members["blobs/" + digest(content).replace(":", "/")] = content
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": digest(content), "size": len(content)}

    layer, config = layer_and_config(site, word)
    manifest = {"schemaVersion": 2, "config": add_blob("config.v1+json", config),
                "layers": [add_blob("layer.v1.tar", layer)] * 2}
    entry = add_blob("manifest.v1+json", json.dumps(manifest).encode())
    entry["annotations"] = {"org.opencontainers.image.ref.name": f"docker.io/library/{CONFIG['image']}"}
    return members | {"index.json": json.dumps({"schemaVersion": 2, "manifests": [entry]}).encode()}


@contextlib.contextmanager
def served_archive(site):
    """Yields the file that `TASK` downloads."""
    file = site.home / "archives/image.bin"
    file.parent.mkdir(exist_ok=True)
    with TURN, subprocess.Popen(["busybox", "httpd", "-f", "-p", ADDRESS, "-h", file.parent]) as server:
        try:
            file.write_text("ready")
            wait("the web server", lambda: fetch(f"http://{ADDRESS}/image.bin"))
            yield file
        finally:
            server.kill()


def expect_all_forms_to_load(site, file):
    for compression in ("", "gz", "xz"):
        file.write_bytes(pack(docker_members(site, f"tar.{compression}"), compression))
        expect(site.run("echo $WORD", task=TASK, **CONFIG), f"tar.{compression}")
    if site.engine.is_podman:
        file.write_bytes(pack(oci_members(site, "oci")))
        expect(site.run("echo $WORD", task=TASK, driver="podman", image="oci-archive:local/image.bin"), "oci")


@STEPS.add
def an_image_archive_is_held_to_the_rules_for_artifacts(site):
    with served_archive(site) as file:
        members = docker_members(site, "refused")
        for extra, reason in (((tarfile.SYMTYPE, "/nowhere"), 'the link "unused" points outside'),
                              ((tarfile.FIFOTYPE, ""), '"unused" is not a file')):
            file.write_bytes(pack(members | {"unused": extra}, "gz"))
            expect_in(site.refusal(task=TASK, **CONFIG), "cannot load the image archive", reason)
        expect_in(site.refusal(**CONFIG), "unable to open image archive", "no such file")
        expect_all_forms_to_load(site, file)


@STEPS.add
def an_image_has_the_usual_system_files_and_a_valid_health_check(site):
    with served_archive(site) as file:
        linked = {"store/passwd": b"root:x:0:0::/:/bin/sh\n", "etc/passwd": (tarfile.SYMTYPE, "/store/passwd")}
        file.write_bytes(pack(docker_members(site, "linked", linked, Healthcheck={"Test": ["UNKNOWN", "true"]})))
        job = site.start("echo $WORD", task=TASK, **CONFIG).finish()
        expect(job.output(), "linked\n")
        if not site.engine.is_podman:
            expect_in(job.events(), "HEALTHCHECK is malformed")
            return
        for volumes in ({}, {"/etc": {}}):
            members = docker_members(site, "refused", {"etc/group": (tarfile.DIRTYPE, "")}, Volumes=volumes)
            file.write_bytes(pack(members))
            expect_in(site.refusal(task=TASK, **CONFIG), "/etc/group is not a regular", "allow_privileged")
