# A file for Docker Swarm. Release 3 of web fails at its second replica.
services:
  proxy:
    image: nginx:1.28.0
    restart: always
    ports: ["39081:80"]
    networks: [front]
    configs: [{source: proxy, target: /etc/nginx/conf.d/default.conf}]
    deploy:
      placement: {constraints: [node.role == manager]}
  web:
    image: example/service:${TAG}
    entrypoint: [sh, -c, '[ "$$RELEASE.$$SLOT" != 3.2 ] && exec service; echo the migration failed; exit 1']
    environment: {SLOT: "{{.Task.Slot}}"}
    healthcheck: {test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8080/release"], interval: 2s, start_period: 1m}
    tmpfs: [/cache]
    networks: [front, back]
    deploy:
      replicas: 3
      update_config: {order: start-first, parallelism: 1}
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    command: [postgres, -c, "listen_addresses=*", -c, hba_file=/hba]
    configs: [hba]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 3m}
    volumes: [db:/var/lib/postgresql/data]
    networks: [back]
    deploy:
      placement: {constraints: [node.hostname == m2]}
  agent: # writes five numbered rows a second over one connection, and ends if that breaks
    image: postgres:17.6
    restart: always
    init: true
    hostname: "{{.Node.Hostname}}"
    tmpfs: [/var/lib/postgresql/data]
    networks: [back]
    depends_on: {db: {condition: service_healthy}}
    healthcheck: {test: [CMD-SHELL, 'psql -h db -U postgres -c "select from \"$$(cat /etc/hostname)\""'], interval: 1s, start_period: 3m}
    entrypoint:
      - bash
      - -c
      - |
        table="\"$$(cat /etc/hostname)\""
        (echo "create table if not exists $$table (n int);"; for ((n = 1; ; n++)); do
          echo "insert into $$table values ($$n); select pg_sleep(0.2);"
        done) | psql -q -h db -U postgres -v ON_ERROR_STOP=1 >/dev/null
    deploy: {mode: global}
networks:
  front: {name: edge, driver: overlay, driver_opts: {encrypted: "${ENCRYPTED:-true}"}}
  back: {driver: overlay, internal: true, driver_opts: {encrypted: "${ENCRYPTED:-true}"}}
volumes: {db: }
configs:
  hba: {content: "local all all trust\nhost all all all trust\n"}
  proxy:
    content: |
      server {
        listen 80;
        access_log off;
        resolver 127.0.0.11 valid=1s ipv6=off;
        location / {
          set $$web web;
          proxy_pass http://$$web:8080;
          proxy_next_upstream off;
        }
      }
