services:
  db: {image: "example/service:1", restart: always, ports: ["39125:8080"], volumes: [db:/cache]}
volumes: {db: }
