#!/usr/bin/env bash
# lint-js.sh FILE...: finds syntax errors, undefined names, wrong imports and unreachable code in JavaScript modules.
# It uses TypeScript's compiler, because the ESLint of Debian 12 cannot parse `?.` and `??`.
set -euo pipefail

# These diagnostics are about inferred types, which are too narrow in code without annotations.
ignored='error TS(2322|2339|2345|2349|2362|2363|2525|2538):'

status=0
report=$(/usr/bin/tsc --allowJs --checkJs --noEmit --skipLibCheck --pretty false --target es2022 --module es2022 \
  --moduleResolution node --allowUnreachableCode false --noFallthroughCasesInSwitch "$@") || status=$?
if [[ $status -gt 2 || ($status != 0 && -z $report) ]]; then
  echo "tsc did not finish: it ended with status $status" >&2
  exit 1
fi
# An indented line continues the diagnostic above it.
if grep -Ev "$ignored|^ |^$" <<<"$report"; then exit 1; fi
