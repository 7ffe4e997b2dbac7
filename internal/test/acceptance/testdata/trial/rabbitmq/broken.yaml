# A migration deletes the messages, and the update skips the releases that convert the data. RabbitMQ 4.0 refuses it.
services:
  migrate:
    image: rabbitmq:4.0.5-management
    entrypoint: [sh, -ec, "rm -r /var/lib/rabbitmq/mnesia/*/msg_stores"]
    volumes: [data:/var/lib/rabbitmq]
  app:
    depends_on: {migrate: {condition: service_completed_successfully}}
    image: rabbitmq:4.0.5-management
