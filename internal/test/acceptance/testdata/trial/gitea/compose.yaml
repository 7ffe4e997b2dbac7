volumes: {data: , settings: }
services:
  app:
    image: gitea/gitea:${TAG}-rootless
    restart: always
    ports: ["${LISTEN}:8080:3000", "${LISTEN}:2222:2222"]
    volumes: [data:/var/lib/gitea, settings:/etc/gitea]
