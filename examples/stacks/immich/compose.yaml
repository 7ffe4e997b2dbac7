services:
  server:
    image: ghcr.io/immich-app/immich-server:${VERSION:-v2.7.5}
    restart: always
    ports: ["2283:2283"]
    volumes: [library:/data]
    depends_on: [database, cache]
    environment:
      DB_HOSTNAME: database
      DB_PASSWORD: ${DB_PASSWORD}
      REDIS_HOSTNAME: cache
      IMMICH_MACHINE_LEARNING_URL: http://ml:3003

  ml:
    image: ghcr.io/immich-app/immich-machine-learning:${VERSION:-v2.7.5}
    restart: always
    volumes: [models:/cache]

  database:
    image: ghcr.io/immich-app/postgres:17-vectorchord0.5.3
    restart: always
    shm_size: 128m
    volumes: [database:/var/lib/postgresql/data]
    environment:
      PGDATA: /var/lib/postgresql/data/pgdata
      POSTGRES_DB: immich
      POSTGRES_INITDB_ARGS: --data-checksums
      POSTGRES_PASSWORD: ${DB_PASSWORD}

  cache:
    image: valkey/valkey:8.1
    restart: always
    tmpfs: /data

volumes:
  library:
  models:
  database:
