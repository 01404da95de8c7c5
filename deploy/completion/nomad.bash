# Bash completion for nomad. The program completes its own command line.
complete -o default -C nomad nomad
