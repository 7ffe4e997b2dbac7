# A migration overwrites the database.
services:
  migrate:
    image: gitea/gitea:${TAG}-rootless
    entrypoint: [sh, -ec, "cd data; rm gitea.db*; yes | head -c 8192 >gitea.db"]
    volumes: [data:/var/lib/gitea]
  app:
    depends_on: {migrate: {condition: service_completed_successfully}}
