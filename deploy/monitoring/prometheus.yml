# A configuration for Prometheus to start from: see docs/reference/metrics.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # The alerts and the Grafana dashboard expect this name.
  - job_name: aether
    static_configs:
      # Each node's `metrics.listen`. On loopback, also set `metrics.trust_network`.
      - targets: ["127.0.0.1:7090"]
