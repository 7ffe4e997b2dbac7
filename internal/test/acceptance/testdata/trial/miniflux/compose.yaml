volumes: {db: }
services:
  app:
    image: miniflux/miniflux:${TAG}
    restart: always
    ports: ["${LISTEN}:8080:8080"]
    depends_on: {db: {condition: service_healthy}}
    environment:
      DATABASE_URL: postgres://news:not-a-real-secret@db/news?sslmode=disable
      RUN_MIGRATIONS: 1
      CREATE_ADMIN: 1
      ADMIN_USERNAME: alice
      ADMIN_PASSWORD: not-a-real-secret
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_USER: news, POSTGRES_PASSWORD: not-a-real-secret}
    volumes: [db:/var/lib/postgresql/data]
    healthcheck: {test: [CMD, pg_isready, -U, news], interval: 10s, start_period: 30s} # the makers' file has this check
