services:
  db: {image: "example/service:1", restart: always, ports: ["39127:8080"], volumes: [db:/cache]}
volumes: {db: }
