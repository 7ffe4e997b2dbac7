# A migration drops the categories, and forgets the version of the schema.
services:
  migrate:
    image: postgres:17.6
    entrypoint: [psql, -h, db, -U, news, -c, "drop table categories cascade; delete from schema_version"]
    environment: {PGPASSWORD: not-a-real-secret}
    depends_on: [db]
  app:
    depends_on: {migrate: {condition: service_completed_successfully}}
