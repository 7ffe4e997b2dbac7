services:
  miniflux:
    image: miniflux/miniflux:latest
    restart: always
    depends_on: [db]
    environment:
      BASE_URL: ${URL}
      DATABASE_URL: postgres://postgres:${DB_PASSWORD}@db/miniflux?sslmode=disable
      RUN_MIGRATIONS: 1
      CREATE_ADMIN: 1
      ADMIN_USERNAME: admin
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    healthcheck:
      test: [CMD, /usr/bin/miniflux, -healthcheck, auto]

  db:
    image: postgres:17-trixie
    restart: always
    volumes: [db:/var/lib/postgresql/data]
    environment:
      PGDATA: /var/lib/postgresql/data/pgdata
      POSTGRES_DB: miniflux
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    healthcheck:
      test: [CMD, pg_isready, -h, localhost]

volumes:
  db:
