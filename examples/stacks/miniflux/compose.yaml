services:
  miniflux:
    image: miniflux/miniflux:${VERSION:-2.3.5}
    restart: always
    ports: ["8080:8080"]
    depends_on: [db]
    environment:
      DATABASE_URL: postgres://postgres:${DB_PASSWORD}@db/miniflux?sslmode=disable
      RUN_MIGRATIONS: 1
      CREATE_ADMIN: 1
      ADMIN_USERNAME: admin
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    healthcheck:
      test: [CMD, /usr/bin/miniflux, -healthcheck, auto]

  db:
    image: postgres:17.6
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
