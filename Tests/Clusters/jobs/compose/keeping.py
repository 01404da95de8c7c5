"""An application and its data last until it is removed, whatever becomes of its neighbours."""
from harness import eventually, expect, expect_in, marks

from . import make_host
from .faithful import IDLE, Folder


def application(host, name, volume):
    app = Folder(host, name, f'  web: {{image: "busybox:1", {IDLE}, volumes: ["{volume}:/data"]}}',
                 f"volumes: {{{volume}: {{}}}}")
    app.run("nomad deploy")
    expect(app.run(f"nomad exec {name} web ls /data"), "")
    app.run(f"nomad exec {name} web sh -c 'printf {name} >/data/marker'")
    return app


@marks.docker
@marks.lasts(2)
def test_keeping(package):
    host = make_host([])
    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    blog = application(host, "blog", "db_data")
    blog.run("nomad stop -yes blog")
    # A job that `deploy` has not made shows that the collection has run.
    host.run("nomad job inspect blog | sed 's/\"blog\"/\"plain\"/' >plain.json")
    host.run("nomad job run -detach -json plain.json")
    eventually(lambda: (host.run("nomad system gc"), expect([job["ID"] for job in host.api("/v1/jobs")], ["blog"])))
    blog.run("nomad job start blog")
    blog.holds("cat /data/marker", "blog")

    # Both volumes would be named default--blog-db-data. Without a job, only its record speaks for the first.
    blog.run("echo | nomad remove blog")
    other = application(host, "blog-db", "data")
    expect_in(other.run("nomad deploy"), "nothing has changed")
    other.run("nomad remove -yes blog-db")
    blog.run("nomad deploy")
    blog.holds("cat /data/marker", "blog")
    blog.run("nomad remove -yes blog")
    expect(host.api("/v1/volumes?type=host"), [])
