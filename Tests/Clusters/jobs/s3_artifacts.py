"""An artifact from S3, whose signature moto checks."""
from forming.cloud import Moto
from harness import eventually, expect, expect_in, marks, sandbox, shell, wait
from monitoring.page.cluster import NODE, SERVER, agent


@marks.peers("moto")
def test_an_object_is_fetched_with_the_keys_of_the_job(options):
    sandbox.shell(f"ip link add own up type bridge; ip address add {sandbox.ADDRESS}/24 dev own")
    moto = Moto(options.moto)
    for path, content in (("files", ""), ("files/notes/a.txt", "from the bucket")):
        shell(f"curl -sSf --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u '{moto.id}:{moto.secret}' -X PUT "
              f"-H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' -H 'Content-Type: text/plain' -d '{content}' "
              f"{moto.URL}/{path}")
    alone = SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, "")
    server = agent(options.nomadd, "one", 1, alone + NODE % (4000, 1024)).start({"PATH": "/usr/bin:/bin"})
    wait("the node", lambda: [node["Status"] for node in server.ask("nodes")] == ["ready"])

    def fetch(name, key, secret):
        artifact = {"GetterSource": f"s3::{moto.URL}/files/{key}", "RelativeDest": "local/",
                    "GetterOptions": {"aws_access_key_id": moto.id, "aws_access_key_secret": secret}}
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}, "Artifacts": [artifact],
                "Resources": {"MemoryMB": 16}}
        server.ask("jobs", {"Job": {"ID": name, "Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}})
        return wait("an allocation", lambda: server.ask(f"job/{name}/allocations"))[0]["ID"]

    file = server.data / "alloc" / fetch("right", "notes/a.txt", moto.secret) / "t/local/a.txt"
    eventually(lambda: expect(file.read_text(), "from the bucket"), 120)
    for name, key, secret, code in (("wrong", "notes/a.txt", "hush", 403), ("folder", "notes", moto.secret, 404)):
        path = f"allocation/{fetch(name, key, secret)}"
        eventually(lambda: expect_in(str(server.ask(path)["TaskStates"]), f"bad response code: {code}"), 120)
        expect(secret in str(server.ask(path)["TaskStates"]), False)
