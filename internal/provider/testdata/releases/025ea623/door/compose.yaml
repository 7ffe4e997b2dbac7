services:
  proxy:
    image: example/service:${TAG}
    restart: always
    networks: [default, edge]
networks: {edge: {external: true}}
