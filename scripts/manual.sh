#!/usr/bin/env bash
# Writes the manual pages of the programs in directory $1 to directory $2. Every command prints its own page
# (-help=man), and the programs list their commands.
set -euo pipefail

programs=$(realpath "$1")
target=$(realpath "$2")
release=$(dirname "$0")/release.sh
version=$("$release" version)
date=$("$release" date)

# Writes standard input to the page $1.
write() { { printf '.TH "%s" 1 "%s" "nomadd %s"\n' "$1" "$date" "$version" && cat; } >"$target/$1.1"; }

# The page of one command. Its second line begins with its name. Fails for groups of commands, which have no page.
page() {
  local text name
  text=$("$programs/$1" "${@:2}" -help=man 2>&1) && [[ $text == .SH* ]] || return 1
  name=$(sed -n '2s/ .*//p' <<<"$text")
  write "${name//\\/}" <<<"$text"
}

# The pages of all commands that begin with these words, as the completion of nomad lists them.
pages() {
  local word
  for word in $(COMP_LINE="nomad $* " "$programs/nomad"); do
    page nomad "$@" "$word" || pages "$@" "$word"
  done
}

# The pages of the program $1, one line each.
contents() {
  local file
  for file in "$target/$1"-*.1; do
    [[ $1 == nomad && $file == "$target"/nomad-bench* ]] && continue
    sed -n '3s/^\(.*\) \\- \(.*\)$/.TP\n.BR \1 (1)\n\2/p' "$file"
  done
}

page nomadd
pages
for command in $("$programs/nomad-bench" help -all | sed -n 's/^  nomad-bench //p'); do
  page nomad-bench "$command"
done

write nomad <<END
.SH NAME
nomad \\- manage a cluster of nomadd or Nomad agents
.SH SYNOPSIS
.B nomad
<command> [options] [arguments]
.SH DESCRIPTION
Talks to an agent over its HTTP API. The agent may run on this host or elsewhere, and forwards requests to the
leader of its region.
.PP
Each command has its own page, and
.B nomad <command> \\-help
prints a summary.
.SH COMMANDS
$(contents nomad)
.SH ENVIRONMENT
.TP
.B NOMAD_ADDR
Address of the agent. Default: http://127.0.0.1:4646
.TP
.B NOMAD_REGION
Region to forward requests to.
.TP
.B NOMAD_TOKEN
Token to authenticate with.
.SH SEE ALSO
.BR nomadd (1),
.BR nomadd\\-config\\-validate (1),
.BR nomadd\\-operator\\-discover (1),
.BR nomadd\\-operator\\-raft\\-recover (1)
END

write nomad-bench <<END
.SH NAME
nomad\\-bench \\- measure nomadd and Nomad agents from outside
.SH SYNOPSIS
.B nomad\\-bench
<command> [options]
.SH COMMANDS
$(contents nomad-bench)
.SH SEE ALSO
.BR nomadd (1)
END
