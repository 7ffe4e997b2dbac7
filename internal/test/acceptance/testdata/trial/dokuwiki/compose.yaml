volumes: {data: }
services:
  app:
    image: dokuwiki:${TAG}
    restart: always
    ports: ["${LISTEN}:8080:80"]
    volumes: [data:/var/lib/dokuwiki/data]
