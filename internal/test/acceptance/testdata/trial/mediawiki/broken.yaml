# A migration drops the pages. Apache keeps running.
services:
  migrate:
    image: postgres:17.6
    entrypoint: [psql, -h, db, -U, wiki, -c, "drop table mediawiki.page cascade"]
    environment: {PGPASSWORD: not-a-real-secret}
    depends_on: [db]
  app:
    depends_on: {migrate: {condition: service_completed_successfully}}
