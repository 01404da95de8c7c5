# Alert rules for one region. `promtool test rules rules.test.yml` tests them.
#
# What only the leader reports is aggregated without `instance`, so that an alert lasts through a change of leader.
groups:
  - name: nomadd
    rules:
      - alert: NomaddAgentDown
        expr: up{job="nomadd"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The agent at {{ $labels.instance }} does not answer."

      # This also fires when no server answers at all, which no server can announce.
      - alert: NomaddNoLeader
        expr: absent(nomad_raft_leader == 1)
        for: 1m
        labels: {severity: error}
        annotations:
          summary: "No server leads. Tasks keep running, but nothing is replaced. Run 'nomad operator quorum'."

      # All that the overview shows: failing checks and tasks, nodes that are down or full, failed runs and backups.
      - alert: NomaddProblem
        expr: >-
          max by (severity, kind, namespace, exported_job, node_id)
          (max_over_time(nomad_health_problem{severity!="notice"}[1m]))
        for: 2m
        annotations:
          summary: >-
            {{ $labels.kind }} on {{ or $labels.exported_job $labels.node_id "the cluster" }}.
            'nomad status' has the cause and the remedy.

      - alert: NomaddCertificateExpiring
        expr: nomad_agent_tls_cert_expiration_seconds < 3 * 86400 or nomad_agent_tls_ca_expiration_seconds < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }}, or its CA, expires in {{ $value | humanizeDuration }}."

      - alert: NomaddNotificationsFailing
        expr: nomad_alerts_failed_deliveries > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot send notifications. Run 'nomad operator test-alert' there."

      # For jobs that run at least daily; leave others out by `exported_job`. The time of the last good run is taken
      # from Prometheus' history, because the servers forget a run after `job_gc_threshold`. This rule does not see a
      # job without any good run in eight days; NomaddProblem reports its failed or blocked runs.
      - alert: NomaddNoRecentGoodRun
        expr: >-
          time() - max by (namespace, exported_job) (max_over_time(nomad_health_last_success_timestamp_seconds[8d]))
          > 26 * 3600
          and on (namespace, exported_job) max_over_time(nomad_health_failed_runs[5m])
        labels: {severity: warning}
        annotations:
          summary: "The last good run of {{ $labels.exported_job }} was {{ $value | humanizeDuration }} ago."
