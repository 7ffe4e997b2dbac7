# A migration overwrites the saved messages.
services:
  migrate:
    image: eclipse-mosquitto:${TAG}
    entrypoint: [sh, -ec, "cd /mosquitto/data; rm mosquitto.db; yes | head -c 8192 >mosquitto.db"]
    volumes: [data:/mosquitto/data]
  app:
    depends_on: {migrate: {condition: service_completed_successfully}}
