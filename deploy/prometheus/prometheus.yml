# An example configuration for three nodes that were started with --http-listen :8379. docs/guides/set-up-alerts.md describes the
# metrics and alerts.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: redoubt # use one job per cluster, because the alerts aggregate over the nodes of a job
    metrics_path: /metrics
    # If the cluster requires authentication, create a user that may only call INFO, and uncomment basic_auth:
    #   ACL SETUSER prometheus on >secret -@all +info
    # basic_auth:
    #   username: prometheus
    #   password_file: /etc/prometheus/redoubt-password
    static_configs:
      - targets:
          - redoubt-0.redoubt:8379
          - redoubt-1.redoubt:8379
          - redoubt-2.redoubt:8379
