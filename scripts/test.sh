#!/usr/bin/env bash
# test.sh BUILD quick|slow: runs those tests of the build in that directory. Tests/slow.txt says which are slow.
#
# Each suite gets a process of its own, which runs one test at a time, and a few suites run side by side. If all tests
# start at once, as under `swift test`, none ends for minutes and each seems to take as long as all. This prints the
# closing line of each suite, and its failures whole. The rest is in BUILD/test-logs.
#
# With NOMADD_SLICE from 1 to 6, only every sixth of the stories and of the searches runs. Other slow tests always do.
set -euo pipefail

build=$1 kind=$2
logs=$build/test-logs/$kind
program=("$build/debug/nomaddPackageTests.xctest" --testing-library swift-testing)
export NO_COLOR=1
mapfile -t slow < <(grep -v '^#' "$(dirname "$0")/../Tests/slow.txt")

if [[ $kind = slow && -n ${NOMADD_SLICE:-} ]]; then
  stories=$("${program[@]}" --list-tests | grep '^SimulationTests\.' | LC_ALL=C sort)
  # A search is a line that names one test.
  mapfile -t slow < <(printf '%s\n' "$stories" "${slow[@]}" | grep -v -x 'SimulationTests\.' |
    awk -v slice="$NOMADD_SLICE" '!/\// || turn++ % 6 + 1 == slice')
fi

run_suite() {
  local suite=$1 log=$logs/$1.log selection=() prefix
  [ "$kind" = slow ] || selection=(--filter "^$suite\\.")
  for prefix in "${slow[@]}"; do
    [[ $prefix == "$suite".* ]] || continue
    if [ "$kind" = slow ]; then
      selection+=(--filter "^\\Q$prefix\\E")
    # A suite that is slow as a whole is in a quick build only because SUITE names it.
    elif [ "$prefix" != "$suite." ]; then
      selection+=(--skip "^\\Q$prefix\\E")
    fi
  done
  # A test that exits the process leaves no closing line.
  if "${program[@]}" --no-parallel "${selection[@]}" >"$log" 2>&1 && grep -q '^✔ Test run with [1-9]' "$log"; then
    echo "$(grep '^✔ Test run with' "$log") ${suite%Tests}"
  else
    touch "$logs/$suite.failed"
    # shellcheck disable=SC2016
    flock "$logs" awk -v suite="$suite" 'BEGIN { print "\n" suite " has failed:" }
      /^◇ Test / { started = $0 }
      /^(✔|✘) Test run/ { started = "" }
      !/^(◇|✔|↳ Testing Library|↳ Target Platform)/ { print }
      END { if (started) print "✘ The process ended after: " started; print "" }' "$log"
  fi
}

rm -rf "$logs"
mkdir -p "$logs"
if [ "$kind" = slow ]; then
  suites=$(printf '%s\n' "${slow[@]}" | cut -d . -f 1 | awk '!seen[$0]++')
else
  # The largest suites begin, so that none of them runs alone at the end.
  suites=$("${program[@]}" --list-tests | cut -d . -f 1 | sort | uniq -c | sort -rn | awk '{ print $2 }')
fi
for suite in $suites; do
  # Tests often wait, so there are more processes than cores.
  while (($(jobs -rp | wc -l) >= $(nproc) + 2)); do wait -n; done
  run_suite "$suite" &
done
wait

passed=$(cat "$logs"/*.log | grep -v '^✔ Test run' | grep -c '^✔ Test ' || true)
failed=$(cat "$logs"/*.log | grep -v '^✘ Test run' | grep -c '^✘ Test .* failed after' || true)
suites_failed=$(find "$logs" -name '*.failed' | wc -l)
# A reader may see only the end of this output.
grep -h -m 3 '^✘ Test .* recorded an issue' "$logs"/*.log | cut -c 1-300 || true
echo "$passed passed, $((failed > suites_failed ? failed : suites_failed)) failed"
((passed > 0 && suites_failed == 0))
