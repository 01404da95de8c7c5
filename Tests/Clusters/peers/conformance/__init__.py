"""Replays recordings of Nomad. `make conformance` runs all of them."""
