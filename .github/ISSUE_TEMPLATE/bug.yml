name: Bug report
description: Something does not work as documented
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Please report security problems privately, as described in SECURITY.md, and remove tokens and keys from what
        you paste.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: What you did, what you expected, and what happened instead.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version
      description: nomadd prints it when it starts. For a build of your own, give the commit.
      placeholder: nomadd 0.3.0
    validations:
      required: true
  - type: input
    id: others
    attributes:
      label: Nomad versions in the same cluster
      description: Leave empty if there are none.
      placeholder: two servers with Nomad 1.1.2
  - type: textarea
    id: archive
    attributes:
      label: Archive of `nomad operator debug`
      description: >-
        Drop the file here. The command works even without a leader. The archive has no secrets, but it has the names
        and addresses of your hosts and jobs, so look through it first.
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: From all servers involved, from a minute before the problem, at log level DEBUG if you can.
      render: text
