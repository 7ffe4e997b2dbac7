services:
  db_main:
    image: example/service:1
    restart: always
    hostname: db.shop.example
    networks: {default: {aliases: [db]}}
    healthcheck: {test: [CMD, "true"], timeout: 20s}
    stop_signal: SIGINT
    stop_grace_period: 20s
    shm_size: 32m
    volumes: [db:/data]
  migrate:
    image: example/service:${TAG}
    command: migrate
    environment: {STANDIN_ENDS: 0}
    volumes: [db:/data]
    depends_on: [db_main]
  web:
    image: example/service:${TAG}
    restart: always
    entrypoint: [/usr/local/bin/service]
    command: []
    user: "1000:1000"
    working_dir: /tmp
    init: true
    extra_hosts: ["nas:192.0.2.9"]
    mem_limit: 256m
    tmpfs: ["/var/run/web:mode=1777"]
    ports: ["39120:8080", "127.0.0.1:39122-39123:8081-8082/udp"]
    environment: {PASSWORD: "${PASSWORD}"}
    secrets: [token]
    volumes: [db:/db:ro, ./config:/config, ./motd.txt:/etc/motd]
    depends_on: {migrate: {condition: service_completed_successfully}}
  vault:
    image: ${REGISTRY}/vaultwarden/server:latest
    restart: always
volumes: {db: }
secrets: {token: {environment: PASSWORD}}
