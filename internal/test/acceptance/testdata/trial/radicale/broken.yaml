# A migration deletes the calendars, and the settings name a plugin that the image doesn't have.
configs:
  settings:
    content: |
      [auth]
      type = radicale_imap
services:
  migrate:
    image: ghcr.io/kozea/radicale:${TAG}
    entrypoint: [sh, -ec, "rm -r /var/lib/radicale/collections/collection-root"]
    volumes: [data:/var/lib/radicale]
  app:
    depends_on: {migrate: {condition: service_completed_successfully}}
