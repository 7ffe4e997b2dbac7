x-nextcloud: &nextcloud
  image: nextcloud:33.0.5-apache
  restart: always
  volumes: [html:/var/www/html]

services:
  proxy:
    image: caddy:2.10
    restart: always
    command: caddy reverse-proxy --from ${DOMAIN:-cloud.example.net} --to app:80
    ports: ["443:443", "80:80"]
    volumes: [certificates:/data]
    depends_on: [app]

  app:
    <<: *nextcloud
    depends_on: [db]
    environment:
      POSTGRES_HOST: db
      POSTGRES_DB: nextcloud
      POSTGRES_USER: nextcloud
      POSTGRES_PASSWORD: ${DB_PASSWORD}
      NEXTCLOUD_ADMIN_USER: admin
      NEXTCLOUD_ADMIN_PASSWORD: ${ADMIN_PASSWORD}
      NEXTCLOUD_TRUSTED_DOMAINS: ${DOMAIN:-cloud.example.net}
      OVERWRITEPROTOCOL: https

  cron:
    <<: *nextcloud
    entrypoint: /cron.sh
    depends_on: [app]

  db:
    image: postgres:17.10
    restart: always
    volumes: [db:/var/lib/postgresql/data]
    environment:
      PGDATA: /var/lib/postgresql/data/pgdata
      POSTGRES_USER: nextcloud
      POSTGRES_PASSWORD: ${DB_PASSWORD}

volumes:
  html:
  db:
  certificates:
