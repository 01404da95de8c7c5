# nomadd configuration. The agent reads all *.hcl and *.json files in this directory, in order.
#
# `nomadd init` and `nomadd join` set up a secure cluster, and need no change here. For a cluster without TLS and ACLs,
# uncomment one block, fill in an address, and run: systemctl enable --now nomadd
# All settings: /usr/share/doc/nomadd/examples/full.hcl

# server {
#   enabled          = true
#   bootstrap_expect = 3
#   retry_join       = ["<known-address>:4648"]
# }

# client {
#   enabled = true
#   servers = ["<known-address>:4647"]
# }
