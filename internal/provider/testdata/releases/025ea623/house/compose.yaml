services:
  player:
    image: example/service:${TAG}
    restart: always
    network_mode: host
    entrypoint: [sh, -c, 'echo "plays release $$RELEASE"; exec service']
    labels: {room: kitchen}
  web:
    image: example/service:1
    restart: always
    tmpfs: [/cache]
    deploy: {replicas: 2}
