services:
  web: {image: "${REGISTRY}/vaultwarden/server:latest", restart: always, volumes: [data:/data]}
  pages: {image: "example/service:1", restart: always, ports: ["39129:8080"], volumes: [db:/cache]}
volumes: {data: , db: }
