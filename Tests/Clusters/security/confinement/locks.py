"""`nomad var lock` leaves no process of its command behind. Runs on `theft.Joined`."""
import concurrent.futures
import itertools
import os
import pty
import signal
import subprocess

from forming import joining
from harness import Steps, expect, expect_in, wait
from harness.host import sleepers

STEPS = Steps()


@STEPS.add
def a_command_does_not_outlive_its_lock(cluster):
    api = cluster.api
    environment = {"PATH": os.environ["PATH"], "NOMAD_ADDR": api.url, "NOMAD_TOKEN": api.token,
                   "NOMAD_CACERT": str(cluster.server.config / "tls/ca.pem")}
    screen, terminal = pty.openpty()

    def start(*words, stdin=subprocess.DEVNULL):
        return subprocess.Popen([f"{joining.PROGRAMS}/nomad", "var", "lock", "-ttl=10s", *words], env=environment,
                                stdin=stdin, stderr=subprocess.PIPE, text=True)

    def lose(number, case):
        stdin, sent = case
        # The shell ends with SIGTERM. Its children ignore that, and one is an orphan in another session.
        sleep = f"/bin/sleep {number}"
        holder = start(f"held{number}", f"(trap '' TERM; setsid -f {sleep}; {sleep}); true", stdin=stdin)
        wait("the command", lambda: len(sleepers(number)) == 2)
        if sent:
            holder.send_signal(sent)
        else:
            lock = {"ID": api.ask(f"var/held{number}")["Lock"]["ID"]}
            api.ask(f"var/held{number}?lock-release", {"Lock": lock}, "PUT")
        if sent in (signal.SIGKILL, signal.SIGSTOP):
            wait(f"the command's end after {sent.name}", lambda: not sleepers(number))
            holder.send_signal(signal.SIGCONT)
        expect((holder.wait(60) != 0, sleepers(number)), (True, set()))
        if sent in (None, signal.SIGSTOP):
            expect_in(holder.stderr.read(), "the lock was lost")

    renewed = start("renewed", "sleep 11")
    cases = list(itertools.product((terminal, subprocess.DEVNULL),
                                   (None, signal.SIGTERM, signal.SIGKILL, signal.SIGSTOP)))
    with concurrent.futures.ThreadPoolExecutor(len(cases)) as pool:
        list(pool.map(lose, itertools.count(300000), cases))
    expect(renewed.wait(60), 0)
    os.write(screen, b"7\n")
    expect_in(start("typed", "read code; exit $code", stdin=terminal).communicate(timeout=60)[1], "exit status 7")
    expect_in(start("-shell=false", "absent", "no-such-program").communicate(timeout=60)[1], "not found")
    os.close(screen)
    os.close(terminal)
