# A Prometheus configuration that scrapes a bridge with this in mqbridge.toml:
#
#   [http]
#   listen = "127.0.0.1:9180"
#
# The endpoint has no authentication. If Prometheus runs on another machine, listen on an address that it can reach, and
# restrict access with a firewall, or with a proxy that adds TLS and a password.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alerts and the dashboard depend on this job name.
  - job_name: mqbridge
    static_configs:
      - targets: ['127.0.0.1:9180']
