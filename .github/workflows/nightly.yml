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
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
      - name: Install make
        run: apt-get update -q && apt-get install -yq make
      - name: Run all checks
        run: FULL=1 .ci/run
