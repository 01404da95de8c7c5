"""Known differences: the cases, a pattern for the lines of their differences, and the reason.

Each line of a difference must match a pattern of its case.
"""
import re

ENDING = r"event \+(Task Setup|Started|Killing|Terminated|Killed)|event -|stop \+"

KNOWN = {
    "docker.jsonl": [
        ("*", r"driver \+Ignored in config", "on purpose: an event names the keys that have no effect"),
        ("config-several-mistakes", "Invalid label", "nomadd reports only the first error"),
        ("cpu-hard-limit-period-zero", r"\+.*Cpu(Period|Quota)", "on purpose: there is a limit, where Nomad sets none"),
        ("group-network-none", r"request|Setup Failure", "on purpose: nomadd makes its pause image and pulls none"),
        ("host-volume-bidirectional oom-score-adj-negative", r"request -|restarted|event -|event \+.* not (be|allowed)",
         "on purpose: it needs the operator's consent, which this agent lacks"),
        ("kill-signal-unknown", r"refusal -$|no node of this region knows",
         "on purpose: the job is refused, where Nomad never places it"),
        ("image-load", r"request -|event \+.*Unrecognized archive format",
         "on purpose: an archive is read before it is loaded, and the recording's is only a line of text"),
        ("image-load image-load-present", r"create\.Image=",
         "on purpose: a loaded image is named by its ID, because another archive may take its name"),
        ("image-pull-timeout-bad", "-Downloading image", "on purpose: the error is found before a download starts"),
        ("logging-bad mac-address mac-address-bad sysctl-refused ulimit-unknown",
         r"request -|event -|event \+.* not allowed",
         "on purpose: the value needs the operator's consent, so the engine does not get to judge it"),
        ("mount-tmpfs mount-tmpfs-plain mount-two mounts-list", r"Binds\.4=.*:/m1?:rw,z$|HostConfig\.Mounts\.",
         "on purpose: the agent mounts a tmpfs, and gives it to the engine as a directory"),
        ("mount-bind-missing-source", r"request -|restarted|event -|event \+.*cannot mount .*No such file",
         "on purpose: nomadd opens a source before the engine does, and tries again, as another task may make it"),
        ("task-name-blank", r"create\.name=a.b", "on purpose: the container gets a name that an engine accepts"),
        ("volumes-escape", r"Binds\.4", "the relative path leads to a directory of the recording machine"),
    ],
    "docker-life.jsonl": [
        ("agent-away-container-removed", r"Failed Restoring Task|event \+(Terminated|Restarting)",
         "on purpose: the exit is recorded without the agent, and the task starts even without a server"),
        ("agent-start", "request .(GET|HEAD)", "on purpose: an idle client queries the engine less often"),
        ("auth-file-token", r"login \+.*identitytoken", "on purpose: an `identitytoken` is sent, as by Docker"),
        ("auth-helper", "helper", "on purpose: a helper is asked for Docker Hub by its URL, as in Docker"),
        ("bridge-agent-killed", ENDING, "on purpose: the tasks keep running, where Nomad fails them"),
        ("bridge-all-drivers bridge-dns-exec bridge-no-docker", "output of e",
         "exec tasks see the host's /etc and programs; the recording had a chroot_env"),
        ("bridge-bad-extra-host bridge-docker-ports", "stop -",
         "on purpose: the pause container is removed immediately"),
        ("bridge-dns-hosts", r"[xy]\.test", "on purpose: each task adds its extra_hosts, not only the first"),
        ("bridge-pause-image-missing", ENDING, "on purpose: nomadd makes its pause image and pulls none"),
        ("cni-network-missing", "(?s)^refusal .*which no node of this region has",
         "on purpose: the job is refused, where Nomad never places it"),
        ("engine-away-3s engine-away-3s-containers-end engine-away-health name-taken-by-running", ENDING + "|logs",
         "on purpose: a broken connection to the engine does not stop a task"),
        ("engine-away-3s engine-away-3s-containers-end engine-away-health name-taken-by-running", "may be missing",
         "on purpose: an event warns of lost output when the wait for a container has failed"),
        ("engine-away-3s-containers-end", r"event \+Restarting: The container engine has stopped",
         "on purpose: a task that ends with its engine starts again, and loses no attempt"),
        ("info-error", ENDING, "on purpose: a start does not ask for /info"),
        ("log-reader-gone", "logs -", "on purpose: no line is logged twice"),
        ("mode-none mode-none-no-docker", ENDING, "on purpose: the group runs, where Nomad fails"),
        ("out-of-memory", r"event .Terminated: Exit Code: 137",
         "a busy Docker 20.10.24 with cgroups v1 may miss an OOM kill right after the start"),
        ("restart-and-signal",
         r"valid signal|-Signaling|\+(Received|Task Setup|Started)|code (-1|\+0)|answer \+$",
         "`USR1` is taken for `SIGUSR1`; an unknown signal is refused with different wording, and leaves no event"),
        ("start-error-conflict", "event|stop", "the recording has a stop that overtakes a start, which is a race"),
        ("start-while-engine-away", "event", "on purpose: the restart policy applies, where Nomad gives up"),
        ("stats", "statistics", "nomadd measures processes, so it lacks the page cache, swap and throttling"),
    ],
    "exec.jsonl": [
        ("*", r"^(stdout|process) (-.*Cap\w+\W+00000000a80405(fb|da)|\+.*Cap\w+\W+0000000000000400)",
         "on purpose: no capability but net_bind_service"),
        ("*", r"^process (-\('(NoNewPrivs|Seccomp)', '0'|\+\('NoNewPrivs', '1'|\+\('Seccomp', '2')",
         "on purpose: no new privileges, and a seccomp filter"),
        ("*", r"^process (-\('Gid', '0 0 0 0'|-\('Groups', ''|\+\('(Gid|Groups)', '(65534 ?|1 ?)+')",
         "on purpose: the groups of its user, not root's"),
        ("user-daemon working-directory-and-user",
         r"^stdout (-.*(gid=0\(root\)|root /local/x)|\+.*(gid=\d+\((daemon|nogroup)\)|daemon /local/x))$",
         "on purpose: the groups of its user, not root's"),
        ("dev", r"^stdout .drwxrwxrw[xt] root +root \.\.$", "on purpose: the task's directory is sticky"),
        ("root mounts", "stdout", "the host's directories are mounted; there is no private/ or executor.out"),
        ("writes", "/(bin|etc)/x", "on purpose: the host's directories are mounted read-only, not copied"),
        ("writes", "/dev/x", "on purpose: without dac_override, only root makes files in /dev"),
        ("cores", "cpuset:", "the cpuset has a different path, because there is no shared one"),
        ("memory-max", "soft_limit", "new kernels ignore the soft limit of cgroups v1"),
        ("pid-mode-host", r"stdout .\d+$|stderr", "it counts the processes of the machine"),
    ],
    "jobs": [
        ("*", "has a vault block", "needs Vault, which is not installed"),
        ("*", r"attr\.consul\.grpc|needs Consul Connect", "needs Consul Connect"),
        ("*", "not a shared mount|CSI plugin", "a CSI plugin needs shared mounts, and cannot be replaced by `sleep`"),
        ("0927 0930 0957", "bind source path does not exist", "mounts a path that only its owner's machine has"),
        ("0927", "looking up container to share net", "joins the network of a sibling that has not been created"),
        ("0927", 'is held by "podman"', "joins the network of a sibling, which Podman then starts by itself"),
    ],
}

# Where Podman 4.3.1 or 5.8.2 does something else than the Docker that was recorded.
ON_PODMAN = {
    "docker-life.jsonl": [
        ("bridge-docker-ports", f"conflicting options|-Not Restarting|{ENDING}",
         "Podman accepts a `hostname` in the network of another container, where Docker refuses it"),
        ("bridge-own-network-mode", r"ip6-|\+([\d.]+|::1)\s|-nameserver",
         "Podman writes its own /etc/hosts, and no name server, for the network mode `none`"),
        ("exec", r"exit code (-126|\+127)|executable file not found|uid=0 gid=0",
         "Podman has another code and text for a missing program, and lists no groups for root"),
        ("out-of-memory", "Exit Code: 137", "with cgroups v1, Podman 4.3.1 does not report a kill for memory"),
        ("stop-kill-timeout-below-1s", "^stop", "Podman gets a whole second, as 4.3.1 sends no signal with less"),
        ("removed-outside", "-Terminated: Exit Code: 137|the container was removed",
         "Podman may forget the exit code of a container that somebody removes"),
    ],
}


def reason(part, name, lines, is_podman):
    """Why the case differs in these lines; None if one of them is not known."""
    entries = [(pattern, text) for names, pattern, text in KNOWN[part] + (ON_PODMAN.get(part, []) if is_podman else [])
               if names == "*" or name in names.split()]
    texts = [next((text for pattern, text in entries if re.search(pattern, line)), None) for line in lines]
    return "; ".join(dict.fromkeys(texts)) if all(texts) else None
