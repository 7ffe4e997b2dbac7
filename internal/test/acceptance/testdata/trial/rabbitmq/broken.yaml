# The update skips the releases that convert the data. RabbitMQ 4.0 refuses it.
services:
  app: {image: "rabbitmq:4.0.5-management"}
