volumes: {config: }
services:
  app:
    image: transmission:${TAG}
    restart: always
    command: [--auth, --username, alice, --password, not-a-real-secret, --allowed, "*"]
    ports: ["${LISTEN}:8080:9091", "${LISTEN}:51413:51413", "${LISTEN}:51413:51413/udp"]
    volumes: [config:/config]
