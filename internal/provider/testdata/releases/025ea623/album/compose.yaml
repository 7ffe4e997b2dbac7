services:
  web: {image: "example/service:${TAG}", restart: always, volumes: [db:/cache, /var/tmp/photos:/photos]}
volumes: {db: }
