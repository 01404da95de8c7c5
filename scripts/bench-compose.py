#!/usr/bin/env python3
"""Compares the processor time of converting Compose files with that of `docker-compose config`, in one run:

    scripts/bench-compose.py .build/dist/nomad

It then shows how much time and memory it takes to refuse input that is too large, too deep, or multiplies itself.
That needs GNU time.
"""
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile

ROUNDS = 7
WEB = "services:\n  web:\n    image: a\n"


def services(count: int) -> dict[str, str]:
    return {"compose.yaml": "services:\n" + "".join(f"""  app{number}:
    image: example.com/app:{number}
    command: serve --port 8000 --name "app {number}"
    restart: always
    ports: ["{10000 + number}:8000"]
    environment: {{MODE: production, NUMBER: {number}, DB_PASSWORD: "${{DB_PASSWORD}}"}}
    healthcheck: {{test: curl -f localhost:8000, interval: 5s}}
""" for number in range(count)), ".env": "DB_PASSWORD=k9x2Lq7vTz\n"}


def variables(count: int, users: int) -> dict[str, str]:
    """A fifth of the variables are passwords."""
    lines = [f"SETTING_{each}=value-{each}\n" if each % 5 else f"APP{each}_PASSWORD=k9x2Lq7vTz{each}\n"
             for each in range(count)]
    return {".env": "".join(lines), "compose.yaml": "services:\n" + "".join(
        f"  app{number}: {{image: a, env_file: .env}}\n" for number in range(users))}


def aliases(text: str, levels: int) -> dict[str, str]:
    lines = [f"x-{level}: &a{level} [{f'*a{level - 1}, ' * 9}]\n" for level in range(1, levels + 1)]
    return {"compose.yaml": f"x-0: &a0 {text}\n" + "".join(lines) + WEB}


ROWS = {
    "services": (services, [10, 100]),
    "variables of one service": (lambda count: variables(count, 1), [50, 500]),
    "variables of ten services": (lambda count: variables(count, 10), [20, 200, 500]),
}
REFUSED = {
    "a file of 50 MB": {"compose.yaml": "a" * 50_000_000},
    "4 MB of short values": {"compose.yaml": "".join(f"x-{each}: [{'1,' * 9000}]\n" for each in range(220))},
    "100,000 brackets": {"compose.yaml": "x-a: " + "[" * 100_000},
    "30,000 keys": {"compose.yaml": WEB + "    environment:\n" + "".join(f"      A{n}: a\n" for n in range(30_000))},
    "aliases of 20 KB": aliases("a" * 20_000, 4),
    "nine levels of aliases": aliases("a", 9),
    "variables that double": {
        "compose.yaml": WEB, ".env": "A0=a\n" + "".join(f"A{n + 1}=${{A{n}}}${{A{n}}}\n" for n in range(40))},
    "includes that multiply": {"compose.yaml": "include: [0.yaml]", "14.yaml": WEB} | {
        f"{n}.yaml": f"include: [{f'{n + 1}.yaml, ' * 4}]" for n in range(14)},
}


def measure(words: list[str], files: dict[str, str], status: int = 0, rounds: int = ROUNDS) -> tuple[float, int]:
    """The median of the processor's seconds, and the most megabytes."""
    seconds, megabytes = [], 0
    with tempfile.TemporaryDirectory() as top:
        folder = pathlib.Path(top, "app")
        folder.mkdir()
        for name, text in files.items():
            (folder / name).write_text(text)
        for _ in range(rounds):
            (folder / "app.nomad.hcl").unlink(missing_ok=True)
            # GNU time reports the memory of the program alone, without that of this process before the exec.
            run = subprocess.Popen(["/usr/bin/time", "-f", "%M", *words] if status else words, cwd=folder,
                                   env={"HOME": top}, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
            errors = run.stderr.read()
            _, code, usage = os.wait4(run.pid, 0)
            if os.waitstatus_to_exitcode(code) != status:
                sys.exit(f"{words[0]} has not ended with status {status}: {errors}")
            seconds.append(usage.ru_utime + usage.ru_stime)
            megabytes = max(megabytes, int(errors.split()[-1]) // 1024 if status else 0)
    return statistics.median(seconds), megabytes


def main(program: str) -> None:
    peer = [str(pathlib.Path(__file__).with_name("peer.sh")), "docker-compose", "5.5.1"]
    compose = [subprocess.run(peer, check=True, stdout=subprocess.PIPE, text=True).stdout.strip(), "config"]
    nomad = [os.path.abspath(program), "job", "init", "-from", "."]
    print(f"{'processor seconds':28}{'size':>6}{'nomadd':>9}{'Compose':>9}{'ratio':>7}{'growth':>8}")
    for row, (project, sizes) in ROWS.items():
        times = {size: (measure(nomad, project(size))[0], measure(compose, project(size))[0]) for size in sizes}
        for size, (ours, theirs) in times.items():
            growth = f"{ours / times[size // 10][0]:8.1f}" if size // 10 in times else ""
            print(f"{row:28}{size:6}{ours:9.3f}{theirs:9.3f}{ours / theirs:7.2f}{growth}")
    print(f"\n{'refused':28}{'seconds':>9}{'MB':>6}")
    for row, files in REFUSED.items():
        seconds, megabytes = measure(nomad, files, status=1, rounds=1)
        print(f"{row:28}{seconds:9.2f}{megabytes:6}")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
