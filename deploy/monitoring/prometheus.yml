# If Prometheus runs as a job, let it reach the agents: nomad network allow JOB hosts
#
# Prometheus for a cluster that `nomadd init` has made. Put this file beside rules.yml and a copy of
# /etc/nomadd.d/tls/ca.pem, and name every agent below. Copy ca.pem again after `nomadd rotate-ca`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - rules.yml

scrape_configs:
  # The rules know this name. Prometheus keeps the label `job` for it, so nomadd's jobs are in `exported_job`.
  - job_name: nomadd
    metrics_path: /v1/metrics
    params:
      format: [prometheus]
    scheme: https
    tls_config:
      ca_file: ca.pem
    static_configs:
      # All servers, since only the leader reports problems and jobs, and all clients.
      - targets: ["127.0.0.1:4646"]
