# Bash completion for nomad. The program completes its own command line.
complete -C nomad nomad
