services:
  web:
    image: example/service:${TAG}
    restart: always
    labels: {autoheal: "true"}
    healthcheck: {test: [CMD, "true"], interval: 10s, start_period: 1m, start_interval: 2s}
    ports: ["39128:8080"]
    networks: {default: , edge: {aliases: [films]}}
    volumes: [db:/cache, /var/tmp/films:/config]
  worker: {image: "example/service:1", restart: always, volumes: [queue:/cache]}
networks: {edge: {external: true}}
volumes: {db: , queue: }
