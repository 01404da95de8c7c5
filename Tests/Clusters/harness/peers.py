"""Other people's programs. scripts/peer.sh installs them into the user's cache when they are first needed."""
import functools
import os
import subprocess

from .sandbox import ROOT

# The arguments of scripts/peer.sh. The Prometheus of conda-forge lacks promtool, so Debian's is used for that.
PACKAGES = {
    "bun": "bun 1.3.11", "consul": "consul 1.7.3", "nomad": "nomad 1.11.3", "podman-5": "podman 5.8.2",
    "postgres": "postgresql 18.6 postgres", "prometheus": "prometheus 2.34.0", "promtool": "prometheus debian promtool",
    "redis": "redis-server 8.8.0", "traefik": "traefik 3.7.1", "vault": "vault 2.0.1",
    "moto": "moto 5.2.7 moto_server pypi flask flask-cors", "restic": "restic 0.18.1",
    "lego": "lego 4.35 lego forky",
    "oidc_mock": "oidc-provider-mock 0.3.4 oidc-provider-mock pypi authlib<1.6",
    "rclone": "rclone debian", "rclone_s3": "rclone 1.73.3", "seaweedfs": "seaweedfs 4.18 weed",
    "compose": "docker-compose 5.5.1", "etcd": "etcd 3.4.16", "rabbitmq": "rabbitmq-server 4.2.5",
    "gunicorn": "gunicorn 23.0.0 gunicorn pypi django==5.2.7 psycopg2-binary==2.9.10",
    "debian_prometheus": "prometheus debian", "node_exporter": "prometheus-node-exporter debian",
    "bind": "bind9 debian ../sbin/named",
}
# The paths of these are directories, with the files that installing them would add to this machine.
PACKAGES |= {
    "docker-26": "docker.io trixie", "firewalld": "firewalld bookworm", "linux": "linux-image-cloud-amd64 bookworm",
    "qemu": "qemu-system-x86 bookworm", "resolved": "systemd-resolved bookworm",
    "sshd": "openssh-server bookworm", "haproxy": "haproxy bookworm", "current_host": "current-host 2",
    "testing": "restic forky rsync xfsprogs coreutils util-linux mount runc",
}
# These are in scripts/packages.txt.
INSTALLED = {"docker": "dockerd", "podman-4": "/usr/bin/podman"}
ENGINES = ("docker", "podman-4", "podman-5")
# The exit status of scripts/peer.sh if it has no way to install a program.
UNAVAILABLE = 77
# The paths that --peer has given, by name.
chosen = {}


@functools.cache
def path(name):
    """Raises CalledProcessError if the program cannot be installed, which in a sandbox it never can."""
    if name in chosen:
        return os.path.abspath(chosen[name])
    words = [ROOT / "scripts/peer.sh", *PACKAGES.get(name, "").split()]
    return INSTALLED.get(name) or subprocess.run(words, check=True, capture_output=True, text=True).stdout.strip()
