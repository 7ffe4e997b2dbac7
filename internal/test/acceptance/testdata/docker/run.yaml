x-scenario:
  name: settings of the service
  files: {token: "a token\n"}
  run:
    - a sh -c 'echo $V $FROM_IMAGE $(id) $PWD $HOME; cat /run/secrets/token /owned/seed; grep CapBnd /proc/self/status'
    - a sh -c 'cat; exit 7'
    - a sh -c 'echo from the copy >/owned/note; echo private >/tmp/note'
    - a sh -c 'cat /owned/note /tmp/note /dev/shm/seen'
    - a sh -c 'echo "$@"' -- -e "two words" ''
services:
  a:
    image: probe
    entrypoint: [env]
    command: [probe]
    user: app
    working_dir: /srv
    cap_drop: [ALL]
    secrets: [token]
    volumes: [data:/owned]
    environment: {V: "it's $$HOME", SEE: echo runs}
secrets: {token: {file: ./token}}
volumes: {data: }
---
x-scenario:
  name: flags
  run:
    - -e V=2 -e NEW= -u other -w /owned/.. a sh -c 'echo $V ${NEW-unset} $(id) $PWD $HOME'
    - -u 1234:44 a id
    - --entrypoint echo a
    - --entrypoint 'echo first "and second"' a third
    - --entrypoint '' a echo plain
    - --no-deps a echo alone
services:
  a: {image: probe, entrypoint: [env], command: [probe], environment: {V: "1", SEE: echo runs}}
---
x-scenario:
  name: the command follows the entrypoint
  run: ["-e FIRST='echo $@; exit' a", "-e FIRST='echo $@; exit' a other words"]
services:
  a: {image: probe, environment: {SEE: echo runs}}
---
x-scenario:
  name: networks without the names and ports
  connect: ["tcp 127.0.0.1:28131"]
  run:
    - --entrypoint sh a -c 'for name in db a alias; do wget -q -O - http://$name:8080/; done; getent hosts a alias | grep -c -w -F "$(hostname -i)"'
    - --entrypoint sh a -c 'getent hosts stranger'
services:
  a: {image: probe, ports: ["28131:8080"], networks: {default: {aliases: [alias]}, back: }, environment: {SEE: soon get db}}
  db: {image: probe, networks: [back]}
  stranger: {image: probe, networks: [other]}
networks: {back: , other: }
