volumes: {data: }
services:
  app:
    image: nodered/node-red:${TAG}
    ports: ["${LISTEN}:8080:1880"]
    volumes: [data:/data]
