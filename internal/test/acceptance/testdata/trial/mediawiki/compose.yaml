volumes: {db: , settings: }
services:
  app:
    image: mediawiki:${TAG}
    restart: always
    ports: ["${LISTEN}:8080:80"]
    links: [db]
    volumes: [settings:/etc/mediawiki]
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_USER: wiki, POSTGRES_PASSWORD: not-a-real-secret}
    volumes: [db:/var/lib/postgresql/data]
