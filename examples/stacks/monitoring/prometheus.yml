scrape_configs:
  - job_name: monitoring
    static_configs:
      - targets: ["prometheus:9090", "grafana:3000"]
