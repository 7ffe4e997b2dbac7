services:
  web:
    image: example/service:1
    restart: always
    labels: {rule: board}
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
