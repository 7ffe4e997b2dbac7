# A migration deletes the torrents, and changes the port for peers. The page keeps working.
services:
  migrate:
    image: transmission:${TAG}
    entrypoint: [sh, -ec, "cd /config; rm -r torrents resume; sed -i s/51413/51414/ settings.json"]
    volumes: [config:/config]
  app:
    depends_on: {migrate: {condition: service_completed_successfully}}
