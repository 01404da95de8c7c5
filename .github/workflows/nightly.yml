# Everything a change must pass, including the simulations, fault injection and tests against other programs.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      # The checks create network namespaces and mount file systems, and some need IPv6 on loopback.
      options: --privileged --sysctl net.ipv6.conf.all.disable_ipv6=0
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v6
        with:
          # The gate `upgrade` builds an earlier commit.
          fetch-depth: 0
      - name: Install make
        run: apt-get update -q && apt-get install -yq make curl bzip2
      # The gates install Consul, Vault, Nomad and Podman from conda-forge with it, and Debian's packages by themselves.
      - name: Install micromamba
        run: |
          curl -fsSL -o /tmp/micromamba.tar.bz2 \
            https://conda.anaconda.org/conda-forge/linux-64/micromamba-2.9.0-0.tar.bz2
          tar -xjf /tmp/micromamba.tar.bz2 -C /usr/local bin/micromamba
      - name: Run all checks
        run: FULL=1 .ci/run
