x-scenario:
  name: folder of the server with file systems below it
  before: |
    cd /SERVER; mkdir "old films" music; mount -t tmpfs -o mode=750 none "old films"; mkdir "old films/4k"; mount -t tmpfs none "old films/4k"
    echo film >"old films/4k/a"; echo song >music/a; chmod 750 . music; chown -R 1000:1000 .
  after: test -e "/SERVER/old films/new"; umount -l "/SERVER/old films"
x-see: &see
  SEE: cd /media; stat -c '%n %u:%g %a' . * */4k */4k/a; cat music/a */4k/a; for d in . * */4k; do can "touch '$$d/new' && rm -f new"; done
services:
  a: {image: probe, user: "1000", volumes: ["/SERVER:/media:ro"], environment: *see, healthcheck: {test: test -e /dev/shm/seen, interval: 1s}}
  b: {image: probe, user: "1000", volumes: ["/SERVER:/media"], environment: *see, depends_on: {a: {condition: service_healthy}}}
---
x-scenario: {name: file and missing folder of the server, before: echo text >/SERVER/file; chown 7:8 /SERVER/file, after: test -e /SERVER/new/deep/made}
services:
  a:
    image: probe
    volumes: ["/SERVER/new/deep:/deep", "/SERVER/file:/file:ro"]
    environment: {SEE: "touch /deep/made; chown 7:8 /deep/made; stat -c '%n %u:%g %a' /deep /deep/made /file; cat /file"}
---
x-scenario: {name: missing folder that must exist, fails: true, says: does not exist on the server}
services:
  a: {image: probe, volumes: [{type: bind, source: /SERVER/none, target: /none, bind: {create_host_path: false}}]}
---
x-scenario:
  name: share without ID-mapped mounts
  before: mount -t ramfs none /SERVER; chown 1000:1000 /SERVER; chmod 750 /SERVER
  after: umount -l /SERVER
  # The provider refuses such a share, and offers this line. Service b stays unprivileged, and shares a volume with a.
  stack: overrides = { a = { config = { "security.privileged" = "true" } } }
  then: V=2
services:
  a:
    image: probe
    volumes: ["/SERVER:/share", "data:/owned"]
    environment: {SEE: "for f in /share/rows /owned/rows; do echo ${V:-1} >>$$f; cat $$f; done; stat -c '%n %u:%g' /share /owned /owned/*"}
  b: {image: probe, volumes: ["data:/owned"], environment: {SEE: "stat -c '%n %u:%g' /owned/seed"}, depends_on: [a]}
volumes: {data: }
---
x-scenario: {name: system folder of the server, differs: unmapped}
services:
  a: {image: probe, volumes: ["/sys/kernel:/host:ro"], environment: {SEE: "stat -c '%u:%g' /host"}}
---
x-scenario:
  name: modes and links in a relative folder
  files: {conf/acme.json: "{}", conf/keys/id: key, conf/available/a: a, id: key}
  before: |
    chmod 600 id; cd conf; mkdir empty enabled; chmod 600 acme.json; chmod 700 keys; chmod 750 empty; chown 1000:1000 acme.json keys
    ln -s ../available/a enabled/a; ln -s /etc/passwd users; ln -s available all
services:
  a:
    image: probe
    volumes: ["./conf:/conf", "./id:/id:ro"]
    environment: {SEE: "find /conf /id -exec stat -c '%N %a %u' {} + | sort; cat /conf/enabled/a /conf/all/a"}
---
x-scenario:
  name: secrets in a tmpfs and odd variables
  files:
    token: "t\n"
    data/file: "beside\n"
    .env: "PASSWORD=pa$sword#1\n"
  says: in PASSWORD, a $ begins a variable that is not set
services:
  a:
    image: probe
    tmpfs: [/run]
    secrets: [token]
    volumes: ["${PWD}/data:/data"]
    environment: {SEE: "cat /run/secrets/token /data/file; can 'echo >>/run/secrets/token'; echo '${PASSWORD}'"}
secrets: {token: {file: token}}
---
x-scenario:
  name: PWD in an included file
  files:
    data/file: "of the project\n"
    more/data/file: "of the file\n"
    more/base.yaml: 'services: {base: {image: probe, volumes: ["${PWD}/data:/extended"]}}'
    more/compose.yaml: 'secrets: {token: {file: "${PWD}/data/file"}}'
include: [more/compose.yaml]
services:
  a: {extends: {file: more/base.yaml, service: base}, secrets: [token], environment: {SEE: cat /extended/file /run/secrets/token}}
---
x-scenario: {name: subpath}
services:
  a: {image: probe, volumes: ["data:/data"], environment: {FIRST: mkdir /data/sub; echo row >/data/sub/rows}, healthcheck: {test: pidof httpd, interval: 1s}}
  b:
    image: probe
    volumes: [{type: volume, source: data, target: /owned, volume: {subpath: sub}}]
    environment: {SEE: "ls -A /owned; cat /owned/rows"}
    depends_on: {a: {condition: service_healthy}}
volumes: {data: }
---
x-scenario:
  name: folder of devices
  before: mkdir -p /dev/dvb/adapter97; rm -f /dev/dvb/adapter97/dvr0; mknod -m 660 /dev/dvb/adapter97/dvr0 c 1 5
  after: rm -r /dev/dvb/adapter97; rmdir --ignore-fail-on-non-empty /dev/dvb
  then: V=2
services:
  a: {image: probe, devices: [/dev/dvb/adapter97], environment: {SEE: "head -c ${V:-1} /dev/dvb/adapter97/dvr0 | wc -c"}}
