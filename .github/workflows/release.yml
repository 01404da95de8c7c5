# A tag such as v1.2.3 builds and tests the packages of both processors, signs them, and publishes them as a GitHub
# release, with that version's section of CHANGELOG.md as its notes. CONTRIBUTING.md says how to set up the keys.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container:
      image: swift:6.3-bookworm
      # The packages are installed on hosts in namespaces, and some tests need IPv6 on loopback.
      options: --privileged --sysctl net.ipv6.conf.all.disable_ipv6=0
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
      - name: Compare the tag with the version of the sources
        run: |
          version=$(scripts/release.sh version)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "$GITHUB_REF_NAME is not v$version"; exit 1; }
      - name: Install the libraries, with their latest fixes, and the tools
        run: |
          apt-get update -q && apt-get upgrade -yq && apt-get install -yq make
          scripts/deps.sh build checks
      - name: Test
        run: make test-all
      - name: Build the packages
        run: make packages
      - name: Install, upgrade and remove these packages
        run: FULL=1 PACKAGES=.build/packages .ci/gates/install
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: .build/packages/*
          include-hidden-files: true
          if-no-files-found: error

  # No test meets a registry, and a tag that does not exist would fail every `nomad ingress init`.
  images:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - name: Pull the images of the ingress for both processors, and run them as its jobs do
        run: |
          { read -r traefik && read -r lego; } < <(scripts/release.sh images)
          for platform in linux/arm64 linux/amd64; do
            docker pull --platform "$platform" "$traefik"
            docker pull --platform "$platform" "$lego"
          done
          docker run --rm --entrypoint traefik "$traefik" version
          docker run --rm --entrypoint /bin/sh "$lego" -ec 'PATH=$PATH:/; sleep 0.2; timeout 60 lego --version'

  publish:
    needs: [build, images]
    # A failure on Arm holds back no other package. A build that has failed uploads nothing.
    if: ${{ !cancelled() && needs.images.result == 'success' }}
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v7
        with:
          path: release
          merge-multiple: true
      - name: Require the packages for x86-64
        run: ls release/*_amd64.deb
      - name: Sign
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
          APT_KEY: ${{ secrets.APT_KEY }}
        run: |
          keys=$(mktemp -d)
          trap 'rm -rf "$keys"' EXIT
          printenv RELEASE_KEY >"$keys/release.pem"
          printenv APT_KEY >"$keys/apt.asc"
          scripts/sign.sh "$keys" release "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/latest/download"
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          scripts/release.sh notes > notes.md
          gh release create "$GITHUB_REF_NAME" release/* --verify-tag --title "$GITHUB_REF_NAME" --notes-file notes.md
