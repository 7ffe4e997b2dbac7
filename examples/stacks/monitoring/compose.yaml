services:
  prometheus:
    image: prom/prometheus:v3.5.1
    restart: always
    volumes: [metrics:/prometheus, ./prometheus.yml:/etc/prometheus/prometheus.yml:ro]

  grafana:
    image: grafana/grafana:12.1.1
    restart: always
    ports: ["3000:3000"]
    volumes: [grafana:/var/lib/grafana, ./datasource.yml:/etc/grafana/provisioning/datasources/datasource.yml:ro]
    depends_on: [prometheus]
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${ADMIN_PASSWORD}

volumes:
  metrics:
  grafana:
