services:
  web:
    image: example/service:${TAG}
    restart: always
    volumes: [uploads:/cache]
    deploy: {replicas: 2, update_config: {order: start-first}}
  index: {image: "example/service:1", restart: always, volumes: [index:/cache]}
volumes: {uploads: , index: }
