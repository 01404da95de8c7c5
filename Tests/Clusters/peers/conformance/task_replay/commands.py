"""The commands in docker-life.jsonl, which are recorded as prose."""
import ast
import os
import pty
import re
import select
import shlex
import signal
import subprocess
import termios
import time

from .node import differences


def run(node, allocation, text):
    """Returns the exit code, stdout and stderr."""
    command, typed, sizes = re.fullmatch(r"(.*?)(?: +\(stdin '(.*)'\)|, terminal (.*))?", text).groups()
    words = shlex.split(command if " A " in command else command + " A")
    words = [os.path.dirname(node.machine.program[0]) + "/nomad"] + [{"A": allocation["ID"]}.get(w, w) for w in words]
    environment = {"NOMAD_ADDR": f"http://{node.address}:4646"}
    if sizes:
        return in_terminal(words, environment, [int(number) for number in re.findall(r"\d+", sizes)])
    result = subprocess.run(["timeout", "60", *words], env=environment, input=typed or "",
                            capture_output=True, text=True)
    return result.returncode, result.stdout, result.stderr


def in_terminal(words, environment, sizes):
    outer, inner = pty.openpty()
    termios.tcsetwinsize(inner, sizes[:2])
    process = subprocess.Popen(words, env=environment, stdin=inner, stdout=inner, stderr=inner)
    select.select([outer], [], [], 30)
    termios.tcsetwinsize(inner, sizes[2:])
    process.send_signal(signal.SIGWINCH)
    time.sleep(2)
    os.write(outer, b"stty size; exit 4\n")
    result = process.wait(60), os.read(outer, 65536).decode(), ""
    os.close(inner)
    os.close(outer)
    return result


def compare(recorded, answer):
    code, rest = re.fullmatch(r"exit (\d+) +(.*)", recorded, re.DOTALL).groups()
    lines = differences("exit code", [code], answer[:1])
    if match := re.fullmatch("out (.*) err (.*)", rest):
        return lines + differences("answer", map(ast.literal_eval, match.groups()), answer[1:])
    if rest.startswith("terminal"):
        return lines + differences("size", re.findall(r"\d+ \d+", rest), re.findall(r"\d+ \d+", answer[1]))
    # Only the end of an error was recorded.
    return lines + ([] if rest.strip() in answer[2] else differences("answer", [rest], answer[2:]))


def runs(text):
    """How far a task has counted depends on time, so a number that follows its predecessor is left out."""
    lines = text.splitlines()
    return [line for before, line in zip(["", *lines], lines)
            if not (before.isdigit() and line == str(int(before) + 1))]


def recorded_logs(text):
    value = ast.literal_eval(text)
    return runs(value if isinstance(value, str) else value[1])


def logs(node, allocation, command):
    return runs(run(node, allocation, command)[1])
