volumes: {data: }
configs:
  settings: {content: "default_user = alice\ndefault_pass = not-a-real-secret\n"}
services:
  app:
    image: rabbitmq:${TAG}-management
    hostname: queue
    ports: ["${LISTEN}:5672:5672", "${LISTEN}:8080:15672"]
    configs: [{source: settings, target: /etc/rabbitmq/rabbitmq.conf}]
    volumes: [data:/var/lib/rabbitmq]
