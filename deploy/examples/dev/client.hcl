# A client of the three servers in this directory.
# Start: nomadd --config deploy/examples/dev/client.hcl

name      = "client1"
data_dir  = "/tmp/nomadd/client1"
bind_addr = "127.0.0.4"

client {
  enabled    = true
  servers    = ["127.0.0.1:4647", "127.0.0.2:4647", "127.0.0.3:4647"]
  node_class = "lab"
}

# Plain processes can do anything the agent can, so they are off unless the operator turns them on.
plugin "raw_exec" {
  config {
    enabled = true
  }
}
