"""nomadd answers like Nomad, and works with Nomad, Consul and Vault."""
