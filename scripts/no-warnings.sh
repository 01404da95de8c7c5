#!/usr/bin/env bash
# no-warnings.sh LOG...: fails if the output of these builds has a warning of the Swift, C or C++ compiler.
#
# The compilers are not told to treat warnings as errors, because a newer one may have new warnings, and must still
# build nomadd. They repeat no warning for a file that is up to date, so only a fresh build shows all.
set -euo pipefail

warnings=$(sed -E 's/\x1b\[[0-9;]*m//g' "$@" | sed -nE '/:[0-9]+:[0-9]+: warning: /p' | sort -u)
echo "${warnings:-The compilers have no warnings.}"
[ -z "$warnings" ]
