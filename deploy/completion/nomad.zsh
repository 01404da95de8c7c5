#compdef nomad
# Zsh completion for nomad. The program completes its own command line, and quotes what it prints.
local -a candidates
candidates=(${(f)"$(COMP_LINE="${(j: :)words[1,CURRENT]}" nomad)"})
compset -P '-*='
compadd -Q -a candidates || _files
