services:
  proxy: {image: "example/service:1", restart: always, tmpfs: [/cache], networks: [default, edge]}
  files:
    image: example/service:1
    restart: always
    healthcheck: {test: [CMD, "true"]}
    tmpfs: [/cache]
    volumes: [smb:/media, "nfs:/books:ro"]
  retried: {image: "example/service:1", restart: on-failure, tmpfs: [/cache]}
  job: {image: "example/service:1", restart: on-failure, tmpfs: [/cache], environment: {STANDIN_ENDS: 0}}
networks: {edge: {external: true}}
volumes:
  nfs: {driver_opts: {type: nfs, device: ":/books", o: "addr=127.0.0.1,nfsvers=4"}}
  smb: {driver_opts: {type: cifs, device: //127.0.0.1/media, o: "username=home,password=${PASSWORD},uid=1000"}}
