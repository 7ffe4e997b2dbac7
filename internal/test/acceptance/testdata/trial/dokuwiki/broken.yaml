# A migration deletes the pages. DokuWiki then answers 200 with an error page.
services:
  migrate:
    image: dokuwiki:${TAG}
    entrypoint: [sh, -ec, "rm -r /var/lib/dokuwiki/data/pages"]
    volumes: [data:/var/lib/dokuwiki/data]
  app:
    depends_on: {migrate: {condition: service_completed_successfully}}
