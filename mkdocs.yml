# The documentation site. Build it with `make docs`, which first gathers the pages, at their paths in the repository.
site_name: nomadd
site_description: Runs Nomad job files on your own hosts.
docs_dir: pages
site_dir: site

theme:
  # A reader's browser asks no other site for fonts.
  font: false
  features: [content.code.copy, navigation.footer, navigation.tabs, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

validation:
  invalid_links: true
  invalid_link_anchors: true

markdown_extensions:
  - tables
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.superfences

nav:
  - Start:
      - Overview: README.md
      - docs/guide/secret.md
      - docs/guide/one-server.md
      - docs/guide/requirements.md
      - docs/guide/install.md
      - Concepts and glossary: docs/guide/concepts.md
      - Tutorial: docs/guide/tutorial.md
      - docs/guide/deploy.md
      - docs/guide/remote.md
      - docs/guide/known-issues.md
      - CHANGELOG.md
  - Run applications:
      - docs/guide/jobs.md
      - docs/guide/releases.md
      - docs/guide/compose.md
      - docs/guide/hosting.md
      - docs/guide/exec.md
      - docs/guide/database.md
      - docs/guide/volumes.md
      - docs/guide/mirror.md
      - docs/guide/floating-ip.md
      - docs/guide/backups.md
      - docs/guide/network.md
      - docs/guide/consul.md
  - Operate:
      - docs/guide/troubleshooting.md
      - docs/guide/form.md
      - docs/guide/observe.md
      - docs/guide/logs.md
      - docs/guide/recover.md
      - docs/guide/rebuild.md
      - docs/guide/upgrade.md
      - docs/guide/change-over.md
      - docs/guide/load-test.md
  - Security:
      - SECURITY.md
      - docs/guide/secure.md
      - docs/security/hardening.md
      - docs/guide/access.md
      - docs/guide/tls.md
      - docs/security/model.md
      - docs/security/incidents.md
  - Reference:
      - Jobs:
          - docs/reference/job.md
          - docs/reference/driver-keys.md
          - docs/reference/task-variables.md
          - docs/reference/node-attributes.md
          - docs/reference/template-functions.md
          - docs/reference/drivers.md
          - docs/reference/scheduling.md
          - docs/reference/networking.md
          - docs/reference/ingress.md
          - docs/reference/volumes.md
          - docs/reference/consul.md
      - docs/reference/compose.md
      - docs/reference/deploy.md
      - docs/reference/mounts.md
      - docs/reference/files.md
      - docs/reference/settings.md
      - docs/reference/command.md
      - docs/reference/api.md
      - docs/reference/rpc.md
      - docs/reference/metrics.md
      - Agents:
          - docs/reference/agent.md
          - Setup commands: docs/reference/setup.md
          - docs/reference/cluster.md
          - docs/reference/client.md
          - docs/reference/storage.md
          - docs/reference/acl.md
          - docs/reference/monitoring.md
      - docs/reference/limits.md
      - docs/reference/performance.md
      - docs/reference/compatibility.md
      - docs/reference/conformance.md
  - Internals:
      - CONTRIBUTING.md
      - docs/ARCHITECTURE.md
      - docs/internals/flows.md
      - docs/internals/map.md
      - docs/internals/glossary.md
      - docs/internals/access.md
      - docs/internals/client.md
      - docs/internals/catalog-feed.md
      - docs/internals/private-network.md
      - docs/internals/volume-data.md
      - docs/internals/mounts.md
      - docs/internals/mirrors.md
      - docs/internals/failover.md
      - docs/internals/csi.md
      - docs/internals/images.md
      - docs/internals/page.md
      - docs/internals/tls.md
      - docs/internals/testing.md
      - docs/internals/build-time.md
      # The pages of these folders are reached through their index, which is generated where there is none.
      - docs/internals/protocol/README.md
      - docs/internals/decisions/README.md
