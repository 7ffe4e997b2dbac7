services:
  db: {image: "example/service:1", restart: always, volumes: [db:/data]}
  web:
    image: example/service:${TAG}
    restart: always
    ports: ["39124:8080"]
    environment: {STANDIN_DATA: /db /media, STANDIN_FAILS: 1}
    volumes: [db:/db, media:/media]
    depends_on: [db]
volumes: {db: , media: }
