x-scenario: {name: default signal, then: restart}
services:
  a: {image: probe, environment: {STOP: sleep 2; echo $$SIGNAL >/stopped, SEE: cat /stopped}}
---
x-scenario: {name: stop_signal, then: V=2}
x-a: &a {image: probe, volumes: [/data], environment: {V: "${V:-1}", STOP: echo $$SIGNAL >/data/stopped, SEE: cat /data/stopped}}
services:
  a: {<<: *a, stop_signal: SIGUSR1}
  b: {<<: *a, stop_signal: hup}
  c: {<<: *a, stop_signal: "10"}
---
x-scenario: {name: stop_grace_period, then: V=2, says: stop_grace_period}
x-a: &a {image: probe, volumes: [/data], environment: {V: "${V:-1}", STOP: sleep 11; echo saved >/data/stopped, SEE: cat /data/stopped}}
services:
  a: {<<: *a, stop_grace_period: 1m30s}
  b: {<<: *a, stop_grace_period: 500ms}
---
x-scenario: {name: init, then: restart}
services:
  a:
    image: probe
    init: true
    user: "1000"
    environment: {STOP: sleep 2; echo $$SIGNAL >/tmp/stopped, SEE: "cat /tmp/stopped; status 'PPid|SigBlk'; stat -c %u /proc/1; can 'echo >/proc/1/fd/1'"}
---
# Compose 2.26 doesn't know hooks.
x-scenario: {name: hooks, then: V=2, expect: "a: start 0 /srv hook\nthen\na: start 0 /srv hook\na: stop 1000\na: stop 0 /srv last\na: TERM\na: start 0 /srv hook\n"}
services:
  a:
    image: probe
    user: "1000"
    volumes: [/owned]
    post_start:
      - {command: [sh, -c, "echo start $$(id -u) $$PWD $$V >>/owned/log"], user: root, working_dir: /srv, environment: {V: hook}}
      - {command: chmod 666 /owned/log, user: "0"}
      - {command: touch /tmp/hooked}
    pre_stop:
      - {command: "sh -c 'echo stop $$(id -u) >>/owned/log'"}
      - {command: "sh -c 'echo stop $$(id -u) $$PWD $$V >>/owned/log'", user: root, working_dir: /srv, environment: {V: last}}
    environment: {V: "${V:-1}", STOP: echo $$SIGNAL >>/owned/log, SEE: soon cat /tmp/hooked; cat /owned/log}
---
x-scenario:
  name: pre_start
  then: V=2
  expect: "a: first 0 /srv step\na: second 1000 1\nthen\na: first 0 /srv step\na: second 1000 1\na: first 0 /srv step\na: second 1000 2\n"
services:
  a:
    image: probe
    user: "1000"
    entrypoint: [env]
    command: [probe]
    volumes: [data:/owned]
    pre_start:
      - {command: [sh, -c, "echo first $$(id -u) $$PWD $$V >>/owned/log; chmod 666 /owned/log"], user: root, working_dir: /srv, environment: {V: step}}
      - {image: probe, command: [sh, -c, "echo second $$(id -u) $$V >>/owned/log"]}
    environment: {V: "${V:-1}", SEE: cat /owned/log}
volumes: {data: }
---
x-scenario: {name: pre_start that fails, fails: true, expect: fails, says: a-pre-start-0}
services:
  a: {image: probe, entrypoint: [env], command: [probe], pre_start: [{command: "false"}]}
---
x-scenario: {name: hook that fails, fails: true, expect: fails, says: post_start hook 1 of shop-a failed}
services:
  a: {image: probe, post_start: [{command: "false"}]}
---
x-scenario: {name: healthcheck runs like the service, rollout: 'healthy_deadline = "1m"'}
x-check: &check echo $$(id) $$PWD $$HOME "$$LINES_" $$(grep CapBnd /proc/self/status) >/tmp/c; mv /tmp/c /tmp/check
x-a: &a {image: probe, user: app, working_dir: /srv, cap_drop: [ALL], environment: {LINES_: "a\nb", SEE: soon cat /tmp/check}}
services:
  a: {<<: *a, healthcheck: {test: *check, interval: 1s}}
  b: {<<: *a, healthcheck: {test: [CMD, sh, -c, *check], interval: 1s}}
---
x-scenario: {name: healthcheck turned off}
services:
  a: {image: probe, healthcheck: {test: "false", disable: true}, environment: {SEE: echo runs}}
  b: {image: probe, healthcheck: {test: [NONE]}, environment: {SEE: echo runs}}
---
x-scenario: {name: healthcheck that never passes, fails: true, says: has used up its retries}
services:
  a: {image: probe, healthcheck: {test: [CMD-SHELL, exit 1], interval: 1s, retries: 3}}
---
x-scenario: {name: service_healthy within start_period}
services:
  a: {image: probe, depends_on: {db: {condition: service_healthy}}, environment: {SEE: get db}}
  db:
    image: probe
    environment: {FIRST: sleep 8}
    healthcheck: {test: wget -q -O - localhost:8080, interval: 1s, retries: 1, start_period: 1m}
---
x-scenario: {name: service_completed_successfully}
services:
  a: {image: probe, volumes: ["data:/data"], depends_on: {job: {condition: service_completed_successfully}}, environment: {SEE: cat /data/done}}
  job: {image: probe, restart: on-failure, volumes: ["data:/data"], environment: {FIRST: "[ $$(starts) = 2 ] || exit 1; sleep 1; echo done >/data/done; exit"}}
volumes: {data: }
---
x-scenario: {name: job that fails, fails: true, says: ended on error (3)}
services:
  a: {image: probe, depends_on: {job: {condition: service_completed_successfully}}}
  job: {image: probe, environment: {FIRST: exit 3}}
---
x-scenario: {name: dependency that needs its dependent, then: V=2}
services:
  a: {image: probe, depends_on: [hub], volumes: [/data], environment: {SEE: "echo ${V:-1}; soon get hub"}}
  hub: {image: probe, healthcheck: {test: "timeout 2 wget -q -O - a:8080", interval: 1s}}
---
# The default gate outlasts the first request, which can wait three seconds for a backend that isn't there yet.
x-scenario: {name: proxy that starts before its backend, rollout: 'min_healthy_time = "10s"'}
services:
  a: {image: probe, restart: always, environment: {FIRST: "get web || exit 1", SEE: get web}}
  web: {image: probe, depends_on: [a]}
---
x-scenario: {name: exits once}
x-a: &a {image: probe, environment: {FIRST: "[ $$(starts) = 2 ] || exit 1", SEE: wc -l /tmp/starts}}
services:
  a: {<<: *a, restart: unless-stopped}
  b: {<<: *a, restart: "on-failure:5"}
  c: {<<: *a, deploy: {restart_policy: {condition: any}}, healthcheck: {test: test -e /dev/shm/seen}}
---
x-scenario: {name: keeps exiting, fails: true, says: "Error: the disk is on fire"}
services:
  a:
    image: probe
    restart: always
    healthcheck: {test: "false", interval: 1s, retries: 1}
    environment: {FIRST: "echo Error: the disk is on fire; seq 60; exit 1"}
---
x-scenario: {name: on-failure after a later crash, then: restart}
services:
  a:
    image: probe
    restart: on-failure
    volumes: ["/SERVER:/server:ro"]
    environment: {FIRST: "[ $$(starts) != 2 ] || { until [ -e /server/restarted ]; do sleep 1; done; exit 1; }", SEE: wc -l /tmp/starts}
---
x-scenario: {name: process 1 with on-failure, differs: on-failure}
services:
  a: {image: probe, restart: on-failure, environment: {SEE: status PPid}}
---
x-scenario:
  name: init of the image with on-failure
  then: restart
  files:
    init: "#!/bin/sh\n[ $$ = 1 ] || { echo s6-overlay-suexec: fatal: can only run as pid 1; exit 100; }\nexec probe\n"
    entry.sh: "#!/bin/sh\nexec /init\n"
x-a: &a # Incus doesn't restart a program that exits before `incus restart` has returned, which takes seconds on a busy server
  image: probe
  volumes: ["./init:/init:ro", "./entry.sh:/entry.sh:ro", "/SERVER:/server:ro"]
  environment:
    FIRST: "[ $$(starts) != 2 ] || { until [ -e /server/restarted ]; do sleep 1; done; exit 1; }"
    SEE: "status PPid; wc -l /tmp/starts; ls /.dockerenv"
services:
  a: {<<: *a, restart: on-failure, entrypoint: /entry.sh}
  b: {<<: *a, restart: on-failure, entrypoint: /init}
  c: {<<: *a, restart: "no", entrypoint: /init}
---
x-scenario: {name: service without data is replaced alone, then: V=2, says: the update stops only a}
services:
  a: {image: probe, restart: always, environment: {SEE: "echo ${V:-1}"}}
  b: {image: probe, restart: always, volumes: [/data], environment: {SEE: starts}}
---
x-scenario: {name: update of a service with data, differs: update, then: V=2}
services:
  a: {image: probe, restart: always, volumes: [/data], environment: {SEE: "echo ${V:-1}"}}
  b: {image: probe, restart: always, volumes: [/data], environment: {SEE: starts}}
---
x-scenario: {name: update beside a service without data, then: V=2}
services:
  a: {image: probe, restart: always, volumes: [/data], environment: {SEE: "echo ${V:-1}"}}
  b: {image: probe, restart: always, environment: {SEE: starts}}
---
x-scenario: {name: long forms of depends_on and healthcheck}
services:
  a:
    image: probe
    depends_on: {db: {condition: service_healthy, restart: true}, other: {condition: service_started, required: false}}
    environment: {SEE: get db}
  db:
    image: probe
    environment: {FIRST: sleep 2}
    healthcheck: {test: sleep 2; wget -q -O - localhost:8080, interval: 1m, timeout: 20s, start_period: 1m, start_interval: 1s}
  other: {image: probe, profiles: [never]}
