# Every push and pull request: build and run the tests. .ci/run has the slower checks.
name: Test

on:
  push:
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    container: swift:6.3-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - name: Install make
        run: apt-get update -q && apt-get install -yq make
      - name: Install the libraries
        run: scripts/deps.sh build
      - name: Check the format
        run: swift format lint --strict --parallel --recursive Package.swift Sources Tools Tests
      - name: Build and test
        run: make test-all
