"""The scripts that decide what a run of CI leaves out: its slice, its stories, and a release that is already built."""
import os
import pathlib
import shutil
import subprocess

from harness import expect, expect_in, marks, sandbox

pytestmark = marks.core

# Like the package manager, it compiles a source whose time has changed, and notes that. `strip` accepts its programs.
SWIFT = """[ "$1" = build ] || exec echo "Swift version ${VERSION:-6.3}"
mkdir -p .build
for name in $(ls Sources); do
  [ "$(stat -c %y Sources/$name)" != "$(cat .build/$name.time 2>/dev/null)" ] || continue
  stat -c %y Sources/$name >.build/$name.time
  echo $name >>"$HOME/builds"
  if grep -q warning Sources/$name; then echo "$PWD/Sources/$name:1:1: warning: planted"; fi
done
for name in nomadd nomadd-entrypoint nomad nomad-bench nomad-fuzz nomad-simulate; do
  install -D /bin/true .build/optimised/release/$name
done"""
# It lists the tests of the file `tests`, and notes the filters that it gets.
TEST_PROGRAM = """case "$*" in *--list-tests*) exec cat tests ;; esac
printf '%s\\n' "$@" | sed -n 's/^^.Q\\(.*\\).E$/\\1/p' >filters.$$
printf '✔ Test one passed\\n✔ Test run with 1 test passed\\n'"""


def write_program(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh -e\n{text}\n")
    path.chmod(0o755)


def clone(name, *files):
    """A folder with these files of the repository."""
    folder = pathlib.Path(sandbox.HOME, name)
    for file in files:
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(sandbox.ROOT / file, folder / file)
    return folder


def run(folder, command, **variables):
    environment = {"PATH": os.environ["PATH"], "HOME": sandbox.HOME, "SWIFT": f"{sandbox.HOME}/swift"} | variables
    return subprocess.run(["sh", "-ec", command], cwd=folder, env=environment, check=True, stdout=subprocess.PIPE,
                          text=True).stdout


def test_successive_runs_take_the_slices_in_turn():
    folder = clone("clone", ".ci/slice")
    run(folder, "git init -q; for n in 1 2; do git -c user.name=a -c user.email=a commit -q --allow-empty -m $n; done")
    expect([int(run(folder, ".ci/slice")) for _ in range(7)], [3, 4, 5, 6, 1, 2, 3])
    expect([int(run(folder, ".ci/slice", SLICE=each)) for each in ("6", "")], [6, 1])
    expect_in(run(folder, "! .ci/slice 2>&1", SLICE="7"), "from 1 to 6")


def test_six_slices_have_every_story_and_search():
    folder = clone("clone", "scripts/test.sh", "Tests/slow.txt")
    stories = [f"SimulationTests.Suite{number % 3}/`story {number}`()" for number in range(20)]
    (folder / "tests").write_text("\n".join([*stories, "RaftTests.Suite/`a quick test`()"]))
    write_program(folder / "build/debug/nomaddPackageTests.xctest", TEST_PROGRAM)
    slow = [line for line in (folder / "Tests/slow.txt").read_text().splitlines() if not line.startswith("#")]
    always = [line for line in slow if "/" not in line and line != "SimulationTests."]
    searches = [line for line in slow if "/" in line]
    played = []
    for number in range(1, 7):
        run(folder, "scripts/test.sh build slow", NOMADD_SLICE=str(number))
        played += run(folder, "cat filters.*; rm filters.*").splitlines()
    expect(sorted(played), sorted(stories + searches + always * 6))


def test_only_what_has_changed_is_compiled():
    home = pathlib.Path(sandbox.HOME)
    builds = home / "builds"
    write_program(home / "swift", SWIFT)

    def compiled(change="true", **variables):
        """The sources that a fresh clone with this change, at a new path, compiles."""
        folder = clone(f"clone{len(list(home.glob('clone*')))}", "Makefile", "Package.swift", "CLibUV/shim.h",
                       "scripts/cached-release.sh", "scripts/no-warnings.sh", "scripts/packages.txt")
        for name, text in {"deps": "", "portable": 'install -D /bin/true "$2/nomadd"'}.items():
            write_program(folder / f"scripts/{name}.sh", text)
        builds.write_text("")
        run(folder, f"""mkdir Sources Tools Tests; echo a >Sources/a; echo b >Sources/b; {change}
            scripts/cached-release.sh
            cd .build; dist/nomad; cached/symbols/nomad-simulate; cached/portable/nomadd""", **variables)
        if "warning" in change:
            expect_in(run(folder, "! scripts/no-warnings.sh .build/cached/build.log"), "warning: planted")
        else:
            run(folder, "scripts/no-warnings.sh .build/cached/build.log")
        # `make packages` links what is in there.
        expect((folder / ".build/optimised").exists(), False)
        return "".join(builds.read_text().split())

    expect([compiled(), compiled(), compiled("echo a >Tests/a")], ["ab", "", ""])
    expect([compiled("echo c >Sources/b"), compiled(), compiled("echo c >Sources/c"), compiled()], ["b", "b", "c", ""])
    expect([compiled("echo warning >Sources/b"), compiled("echo warning >Sources/b"), compiled()], ["b", "b", "b"])
    expect([compiled(VERSION="6.4"), compiled(), compiled()], ["ab", "ab", ""])
    write_program(home / "bin/dpkg-query", "echo libssl-dev:amd64 99")
    expect(compiled(PATH=f"{home}/bin:{os.environ['PATH']}"), "ab")
    expect(compiled(XDG_CACHE_HOME="/dev/null"), "ab")


def test_the_installer_waits_for_the_package_lists_and_names_what_is_left_out():
    folder = clone("installer", "deploy/install.sh")
    # Another apt has the lists during the first two calls. Only `known` and `present` are in them.
    write_program(folder / "bin/apt-get", """echo "$1" >>calls
        [ "$(wc -l <calls)" -gt 2 ] || { echo 'E: Could not get lock /var/lib/apt/lists/lock'; exit 100; }""")
    write_program(folder / "bin/apt-cache",
                  'case $* in dumpavail | "show known" | "show present") echo a ;; *) false ;; esac')
    write_program(folder / "bin/dpkg-deb", "echo 'present, known (>= 1),\n unknown'")
    write_program(folder / "bin/dpkg-query", '[ "$2" = present ] && echo "Status: install ok installed"')
    write_program(folder / "bin/sleep", "")
    script = "sed '$d' deploy/install.sh >functions; . ./functions; work=. file=a.deb installed=; install_deb 2>&1"
    output = run(folder, script, PATH=f"{folder}/bin:{os.environ['PATH']}")
    expect_in(output, "waiting for another apt", "backups need: known\n")
    expect((folder / "calls").read_text().split(), ["update"] * 3 + ["install"] * 2)
