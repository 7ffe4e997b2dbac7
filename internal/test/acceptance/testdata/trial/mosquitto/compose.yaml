volumes: {data: }
configs:
  settings:
    content: |
      listener 1883
      allow_anonymous true
      persistence true
      persistence_location /mosquitto/data/
      # By default, messages are saved only each half hour, and a backup lacks the newer ones.
      autosave_on_changes true
      autosave_interval 1
services:
  app:
    image: eclipse-mosquitto:${TAG}
    ports: ["${LISTEN}:1883:1883"]
    configs: [{source: settings, target: /mosquitto/config/mosquitto.conf}]
    volumes: [data:/mosquitto/data]
