x-scenario: {name: new volume gets the image's files}
services:
  a:
    image: probe
    volumes: ["data:/owned", {type: volume, source: bare, target: /www, volume: {nocopy: true}}]
    environment: {SEE: "stat -c '%n %u:%g %a' /owned /owned/*; ls -A /www"}
volumes: {data: , bare: }
---
x-scenario: {name: owner of a volume at a new path, differs: owner}
services:
  a: {image: probe, volumes: ["one:/new"], environment: {SEE: "stat -c '%u:%g %a' /new"}}
  b: {image: probe, user: "1001", volumes: ["two:/new", "three:/owned"], environment: {SEE: "stat -c '%u:%g %a' /new /owned"}}
volumes: {one: , two: , three: }
---
x-scenario: {name: shared volume}
services:
  a: {image: probe, volumes: ["data:/data/:rw"], environment: {FIRST: echo row >/data/.rows; mv /data/.rows /data/rows}}
  b: {image: probe, volumes: ["data:/other:ro,z"], environment: {SEE: "soon cat /other/rows; can 'touch /other/new'"}}
volumes: {data: {name: precious}}
---
x-scenario: {name: volumes outlive an update, then: V=2}
services:
  a:
    image: probe
    volumes: ["data:/named", /anonymous, "./folder:/folder"]
    environment: {SEE: "for d in named anonymous folder srv; do echo ${V:-1} >>/$$d/rows; echo $$d $$(cat /$$d/rows); done"}
volumes: {data: }
---
x-scenario: {name: volume inside a volume and on a link}
services:
  a:
    image: probe
    volumes: ["inner:/data/inner", "outer:/data", "outer:/again", "linked:/link"]
    environment: {SEE: "touch /data/inner/file /data/top /link/file; find /data /again /srv/target | sort"}
volumes: {inner: , outer: , linked: }
---
x-scenario: {name: volumes_from, differs: volumes_from}
services:
  a: {image: probe, volumes: [/data], environment: {FIRST: echo row >/data/.rows; mv /data/.rows /data/rows}}
  b: {image: probe, volumes_from: ["a:ro"], environment: {SEE: "soon cat /data/rows; can 'touch /data/new'"}}
---
x-scenario: {name: relative folder, files: {conf/a b.ini: a, conf/sub/.hidden: h, conf/run: "#!/bin/sh\necho ran"}}
services:
  a:
    image: probe
    volumes: ["./conf:/www", {type: bind, source: ./conf/, target: /ro, read_only: true}]
    environment: {SEE: "find /www -type f -exec stat -c '%n %a' {} + | sort; /ro/run; can 'touch /ro/new'; can 'touch /www/new'"}
---
x-scenario: {name: owner of a relative folder, differs: owner, files: {conf/sub/a: a}}
services:
  a: {image: probe, user: "1000:1000", volumes: ["./conf:/conf"], environment: {SEE: "stat -c '%n %u %a' /conf /conf/sub /conf/sub/a"}}
---
x-scenario: {name: read-only file, files: {motd: hello}}
services:
  a:
    image: probe
    volumes: ["./motd:/etc/new/motd:ro", "./motd:/www/index.html:ro"]
    environment: {SEE: "cat /etc/new/motd /www/index.html; can 'echo >>/etc/new/motd'; can 'rm /www/index.html'; can 'chmod 600 /etc/new/motd'"}
---
x-scenario: {name: read-only file in a volume, files: {motd: hello}}
services:
  a: {image: probe, volumes: ["data:/data", "./motd:/data/motd:ro"], environment: {SEE: "cat /data/motd; can 'echo >>/data/motd'; can 'touch /data/new'"}}
volumes: {data: }
---
x-scenario: {name: writable file, files: {rows.db: "0\n"}, then: V=2}
services:
  a: {image: probe, volumes: ["./rows.db:/rows"], environment: {SEE: "echo ${V:-1} >>/rows; cat /rows; can 'mv /rows /other'"}}
---
x-scenario: {name: configs and secrets from files, files: {a.conf: "a\n", token: "t\n"}}
services:
  a:
    image: probe
    user: "1000"
    configs: [conf, {source: conf, target: /etc/a/b.conf}]
    secrets: [token, {source: token, target: other}, {source: token, target: /etc/token}]
    environment: {SEE: "for f in /conf /etc/a/b.conf /run/secrets/* /etc/token; do stat -c '%n %u %a' $$f; cat $$f; done"}
configs: {conf: {file: ./a.conf}}
secrets: {token: {file: token}}
---
x-scenario: {name: configs and secrets from text, files: {.env: "TOKEN=s3cret\n"}}
services:
  a:
    image: probe
    configs: [{source: conf, target: /etc/a.conf, uid: "1000", gid: "44", mode: 0440}]
    secrets: [{source: token, mode: 0400}]
    environment: {SEE: "for f in /etc/a.conf /run/secrets/*; do stat -c '%n %u:%g %a' $$f; cat $$f; done"}
configs: {conf: {content: "name = ${NAME:-x} $$y\n"}}
secrets: {token: {environment: TOKEN}}
---
x-scenario: {name: default mode of a config, differs: mode}
services:
  a: {image: probe, configs: [conf], environment: {SEE: "stat -c '%u:%g %a' /conf"}}
configs: {conf: {content: a}}
---
x-scenario: {name: mode of a secret from a file, differs: mode, files: {token: t}}
services:
  a: {image: probe, secrets: [{source: token, uid: "1000", mode: 0400}], environment: {SEE: "stat -c '%u %a' /run/secrets/token"}}
secrets: {token: {file: token}}
---
x-scenario: {name: tmpfs}
services:
  a:
    image: probe
    tmpfs: [/cache, "/small:size=2m,mode=750,uid=1000,gid=44"]
    volumes: [{type: tmpfs, target: /long, tmpfs: {size: 1048576}}]
    environment: {SEE: "stat -c '%n %u:%g %a' /cache /small /long; stat -f -c '%T %b' /small /long"}
---
x-scenario: {name: flags of a tmpfs, differs: tmpfs}
services:
  a: {image: probe, tmpfs: /owned, environment: {SEE: "ls /owned; stat -c %a /owned; cp /bin/busybox /owned; can '/owned/busybox true'"}}
---
x-scenario: {name: shm_size}
x-a: &a {image: probe, environment: {SEE: "stat -f -c %b /dev/shm; stat -c %a /dev/shm"}}
services:
  a: {<<: *a}
  b: {<<: *a, shm_size: 1gb}
  c: {<<: *a, shm_size: 2097152}
---
x-scenario: {name: read_only}
services:
  a:
    image: probe
    read_only: true
    tmpfs: /tmp
    volumes: [/data]
    environment: {SEE: "for f in /new /tmp/new /data/new /dev/new /etc/hosts; do can \"echo >>$$f\"; done; stat -c '%n %F %a %u' /.dockerenv"}
---
x-scenario: {name: run with read_only, differs: run}
services:
  a: {image: probe, read_only: true, environment: {SEE: "can 'echo >/run/pid'"}}
---
x-scenario:
  name: a file in a folder of the server
  files: {rules.yml: mine}
  before: mkdir /SERVER/a /SERVER/b; echo theirs >/SERVER/b/rules.yml
  after: grep -q theirs /SERVER/b/rules.yml
x-a: &a {image: probe, environment: {SEE: "cat /config/rules.yml; can 'echo >>/config/rules.yml'; can 'echo >/config/other'"}}
services:
  a: {<<: *a, volumes: ["/SERVER/a:/config", "./rules.yml:/config/rules.yml:ro"]}
  b: {<<: *a, volumes: ["/SERVER/b:/config:ro", "./rules.yml:/config/rules.yml:ro"]}
---
x-scenario:
  name: adopted folders
  before: mkdir -p /SERVER/app/part /SERVER/empty; echo row >/SERVER/app/part/rows; chown -R 1000:44 /SERVER/app /SERVER/empty; chmod 750 /SERVER/app
  stack: adopt_folders = ["/SERVER"]
services:
  a:
    image: probe
    volumes: ["/SERVER/app:/app", "/SERVER/app/part:/part:ro", "/SERVER/app/part/rows:/rows:ro", "/SERVER/empty:/owned", "/SERVER/new:/new"]
    environment: {SEE: "echo more >>/app/part/rows; cat /part/rows /rows; can 'echo >/part/x'; ls -A /owned /new; stat -c '%n %u:%g %a' /app /owned /new"}
---
x-scenario: {name: files in run, then: restart}
services:
  a: {image: probe, environment: {SEE: "for d in /run /tmp /dev/shm; do echo >>$$d/rows; wc -l $$d/rows; done"}}
---
x-scenario: {name: devices}
services:
  a: {image: probe, devices: ["/dev/zero:/dev/own:rwm", /dev/net/tun], environment: {SEE: "stat -c '%n %F %t:%T' /dev/own /dev/net/tun; head -c 3 /dev/own | wc -c"}}
---
x-scenario:
  name: extends and include
  files:
    base/base.yaml: "services: {base: {image: probe, environment: {A: base, B: base}, volumes: ['./motd:/motd:ro']}}"
    base/motd: beside the base
    more/compose.yaml: "services: {included: {image: probe, volumes: ['./page:/www/index.html:ro']}}"
    more/page: included
include: [more/compose.yaml]
services:
  a: {extends: {file: base/base.yaml, service: base}, environment: {B: own, SEE: "echo $$A $$B; cat /motd; soon get included"}}
---
x-scenario: {name: read-only tmpfs}
services:
  a:
    image: probe
    tmpfs: ["/short:ro"]
    volumes: [{type: tmpfs, target: /long, read_only: true}, {type: tmpfs, target: /private, tmpfs: {mode: 0700}}]
    environment: {SEE: "for d in short long private; do can \"touch /$$d/new\"; done; stat -c %a /private"}
---
x-scenario: {name: long form of secrets and folders, files: {.env: "TOKEN=s3cret\n", conf/a: a}}
services:
  a:
    image: probe
    secrets: [{source: token, target: /etc/token, uid: "1000", gid: "44", mode: 0440}]
    volumes:
      - {type: bind, source: ./conf, target: /conf, bind: {create_host_path: false}}
      - {type: bind, source: ./new, target: /new, bind: {create_host_path: true}}
      - {type: bind, source: /SERVER, target: /server, read_only: true, bind: {propagation: rprivate}}
    environment: {SEE: "stat -c '%u:%g %a' /etc/token; ls /conf /new; can 'touch /server/new'"}
secrets: {token: {environment: TOKEN}}
---
x-scenario: {name: missing relative folder that must exist, fails: true, says: create_host_path is false}
services:
  a: {image: probe, volumes: [{type: bind, source: ./none, target: /none, bind: {create_host_path: false}}]}
---
# Compose 2.26 knows neither of the two forms.
x-scenario:
  name: long form of devices and a raw env file
  files: {.env: "V_BARE=passed\n", raw.env: "V_RAW=\"a\" $b # c\nV_BARE\nV_UNSET\n"}
  expect: "a: V_BARE=passed\na: V_RAW=\"a\" $b # c\na: 1:5\na: can't: echo >/dev/own\n"
services:
  a:
    image: probe
    user: "1000"
    env_file: [{path: raw.env, format: raw}]
    devices: [{source: /dev/zero, target: /dev/own, permissions: r}]
    environment: {SEE: "env | grep ^V_ | sort; stat -c %t:%T /dev/own; can 'echo >/dev/own'"}
