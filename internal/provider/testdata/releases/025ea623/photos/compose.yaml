services:
  db:
    image: example/service:${TAG}
    restart: always
    networks: [back]
    volumes: [db:/data]
  web:
    image: example/service:${TAG}
    restart: always
    cap_drop: [NET_RAW]
    security_opt: ["no-new-privileges:true"]
    networks: {edge: {aliases: [photos]}, door: , back: }
    volumes: [library:/library]
    depends_on: [db]
networks: {edge: {external: true}, door: {external: true, name: door_default}, back: {internal: true}}
volumes: {db: , library: }
