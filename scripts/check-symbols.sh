#!/usr/bin/env bash
# check-symbols.sh VERSION PROGRAM... fails if a program needs any shared library but glibc's, or a newer glibc than
# VERSION, and names what it needs.
set -euo pipefail

allowed=$1
status=0
for program in "${@:2}"; do
  excess=$(LC_ALL=C readelf --wide --dynamic --version-info "$program" | awk -v minor="${allowed#2.}" '
    /\(NEEDED\)/ && $NF !~ /^\[(ld-linux.*|libc|libm|libresolv)\.so\.[0-9]+\]$/ { print $NF }
    / Name: .* Version: / { split($3, part, "."); if (part[1] != "GLIBC_2" || part[2] + 0 > minor + 0) print $3 }')
  [ -n "$excess" ] || continue
  status=1
  echo "$program needs more than glibc $allowed: ${excess//$'\n'/ }" >&2
  readelf --wide --dyn-syms "$program" | grep -wF "$excess" | awk 'NR <= 10 { print "  " $8 }' >&2 || true
done
exit $status
