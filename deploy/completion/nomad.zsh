#compdef nomad
# Zsh completion for nomad. The program completes its own command line.
local -a candidates
candidates=("${(@f)$(COMP_LINE="${(j: :)words[1,CURRENT]}" nomad)}")
compadd -a candidates
