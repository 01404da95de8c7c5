# Deploys each push to main. Copy this to .github/workflows/deploy.yml in your application's repository, and give the
# repository these settings, which docs/guide/remote.md shows how to get:
#
#   secret    NOMAD_INVITATION  from: nomad acl invite -policy deployer -url ssh://ci@HOST github
#   secret    SSH_KEY           a private key with which the user ci logs in to HOST, and downloads the nomad command
#   variable  SSH_KNOWN_HOSTS   HOST's name and public key, as a line of known_hosts
name: Deploy

on:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

# A second push waits for the release of the first.
concurrency: deploy

defaults:
  run:
    shell: bash

jobs:
  deploy:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - name: Deploy
        env:
          NOMAD_INVITATION: ${{ secrets.NOMAD_INVITATION }}
          SSH_KEY: ${{ secrets.SSH_KEY }}
          SSH_KNOWN_HOSTS: ${{ vars.SSH_KNOWN_HOSTS }}
        run: |
          : "${NOMAD_INVITATION:?set this secret}" "${SSH_KEY:?set this secret}" "${SSH_KNOWN_HOSTS:?set this variable}"
          mkdir -p ~/.ssh
          printenv SSH_KNOWN_HOSTS >>~/.ssh/known_hosts
          eval "$(ssh-agent -s)"
          trap 'kill "$SSH_AGENT_PID"' EXIT
          printenv SSH_KEY | ssh-add -q -
          for host in $(printenv SSH_KNOWN_HOSTS | cut -d ' ' -f 1); do
            ssh -o ConnectTimeout=5 "ci@$host" download >"$RUNNER_TEMP/nomad" && break
          done
          test -s "$RUNNER_TEMP/nomad"
          chmod +x "$RUNNER_TEMP/nomad"
          "$RUNNER_TEMP/nomad" deploy
