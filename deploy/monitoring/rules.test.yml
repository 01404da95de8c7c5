# Run with `promtool test rules rules.test.yml`. Each rule has a moment at which it fires, and one at which it must not.
rule_files: [rules.yml]
evaluation_interval: 1m

tests:
  - name: an agent stops answering
    interval: 1m
    input_series:
      - {series: 'up{job="nomadd",instance="a"}', values: 1 0 1 0 0 0}
      - {series: 'up{job="other",instance="b"}', values: 0x5}
    alert_rule_test:
      - {eval_time: 2m, alertname: NomaddAgentDown}
      - eval_time: 5m
        alertname: NomaddAgentDown
        exp_alerts:
          - exp_labels: {severity: warning, job: nomadd, instance: a}
            exp_annotations: {summary: The agent at a does not answer.}

  - name: the leader changes, and then all servers vanish
    interval: 1m
    input_series:
      - {series: 'nomad_raft_leader{instance="a"}', values: 1 0 0 0 stale}
      - {series: 'nomad_raft_leader{instance="b"}', values: 0 0 1 1 stale}
    alert_rule_test:
      - {eval_time: 1m, alertname: NomaddNoLeader}
      - {eval_time: 3m, alertname: NomaddNoLeader}
      - eval_time: 5m
        alertname: NomaddNoLeader
        exp_alerts:
          - exp_labels: {severity: error}
            exp_annotations:
              summary: No server leads. Tasks keep running, but nothing is replaced. Run 'nomad operator quorum'.

  - name: a problem is one alert through a change of leader, and a notice is none
    interval: 1m
    input_series:
      - series: 'nomad_health_problem{instance="a",kind="checks-failing",severity="error",exported_job="web"}'
        values: 1 1 1 stale
      - series: 'nomad_health_problem{instance="b",kind="checks-failing",severity="error",exported_job="web"}'
        values: _ _ _ 1 1 stale
      - {series: 'nomad_health_problem{instance="a",kind="node-draining",severity="notice",node_id="n"}', values: 1x9}
    alert_rule_test:
      - {eval_time: 1m, alertname: NomaddProblem}
      - eval_time: 3m
        alertname: NomaddProblem
        exp_alerts:
          - exp_labels: {severity: error, kind: checks-failing, exported_job: web}
            exp_annotations: {summary: checks-failing on web. 'nomad status' has the cause and the remedy.}
      - {eval_time: 7m, alertname: NomaddProblem}

  - name: a certificate and a CA come near their ends
    interval: 1m
    input_series:
      - {series: 'nomad_agent_tls_cert_expiration_seconds{instance="a"}', values: 864000 86400}
      - {series: 'nomad_agent_tls_ca_expiration_seconds{instance="b"}', values: 8640000 864000}
    alert_rule_test:
      - {eval_time: 0m, alertname: NomaddCertificateExpiring}
      - eval_time: 1m
        alertname: NomaddCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The certificate of a, or its CA, expires in 1d 0h 0m 0s."}
          - exp_labels: {severity: warning, instance: b}
            exp_annotations: {summary: "The certificate of b, or its CA, expires in 10d 0h 0m 0s."}

  - name: deliveries fail for a moment, and then for long
    interval: 1m
    input_series:
      - {series: 'nomad_alerts_failed_deliveries{instance="a"}', values: 2 0 1+1x6}
    alert_rule_test:
      - {eval_time: 5m, alertname: NomaddNotificationsFailing}
      - eval_time: 8m
        alertname: NomaddNotificationsFailing
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: a cannot send notifications. Run 'nomad operator test-alert' there.}

  - name: a job has no good run for a day, while the servers forget the last one; another job is removed
    interval: 5m
    input_series:
      - {series: 'nomad_health_last_success_timestamp_seconds{exported_job="dump"}', values: 0x48}
      - {series: 'nomad_health_failed_runs{exported_job="dump"}', values: 0x330}
      - {series: 'nomad_health_last_success_timestamp_seconds{exported_job="gone"}', values: 0x48}
      - {series: 'nomad_health_failed_runs{exported_job="gone"}', values: 0x48}
    alert_rule_test:
      - {eval_time: 25h, alertname: NomaddNoRecentGoodRun}
      - eval_time: 27h
        alertname: NomaddNoRecentGoodRun
        exp_alerts:
          - exp_labels: {severity: warning, exported_job: dump}
            exp_annotations: {summary: The last good run of dump was 1d 3h 0m 0s ago.}
