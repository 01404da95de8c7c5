# Bash completion for nomadd: its options, and files after them.
_nomadd() {
  local word=${COMP_WORDS[COMP_CWORD]} dashes
  dashes=${word%%[!-]*}
  [ -z "$dashes" ] || mapfile -t COMPREPLY < <(compgen -P "$dashes" -W "$(nomadd -help=options)" -- "${word#"$dashes"}")
}
complete -o default -F _nomadd nomadd
