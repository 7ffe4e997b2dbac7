services:
  web:
    image: example/service:${TAG}
    restart: always
    environment: {SLOT: "{{.Task.Slot}}"}
    tmpfs: [/cache]
    deploy: {replicas: 2, update_config: {order: start-first}, placement: {constraints: [node.hostname != m2]}}
  db:
    image: example/service:1
    restart: always
    ports: ["39126:8080"]
    volumes: [db:/cache]
    deploy: {placement: {constraints: [node.hostname == m2]}}
  probe:
    image: example/service:1
    restart: always
    hostname: "{{.Node.Hostname}}"
    tmpfs: [/cache]
    deploy: {mode: global, placement: {constraints: [node.role == manager]}}
networks: {default: {driver: overlay}}
volumes: {db: }
