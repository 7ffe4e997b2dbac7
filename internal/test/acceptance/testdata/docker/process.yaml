x-scenario: {name: defaults}
services:
  a:
    image: probe
    environment:
      SEE: printf '[%s]' "$$@"; echo $$$$ $$HOME $$PATH $${TERM-none}; id; pwd; umask; status 'SigBlk|NoNewPrivs'; can 'test $$HOSTNAME = $$(hostname)'
---
x-scenario: {name: what the image declares, rollout: 'healthy_deadline = "30s"', says: doesn't listen on port 80}
services:
  a:
    image: docker.io/library/probe:declared
    environment: {SEE: "echo $$HOME $$HOSTNAME; id; pwd; stat -c '%u:%g %a' /owned; cat /owned/seed; can 'echo >/proc/1/fd/1'"}
---
x-scenario: {name: input is empty}
services:
  a: {image: probe, environment: {SEE: "readlink /proc/1/fd/0; can 'timeout 3 cat </proc/1/fd/0'; can 'true </dev/tty'"}}
---
x-scenario: {name: stdin_open and tty}
services:
  a: {image: probe, stdin_open: true, tty: true, environment: {SEE: "can 'test -t 0 </proc/1/fd/0'; echo $$TERM"}}
  b: {image: probe, stdin_open: true, environment: {SEE: "can 'test /proc/1/fd/0 -ef /dev/null'"}}
---
x-scenario: {name: output, differs: terminal}
services:
  a: {image: probe, environment: {SEE: "can 'test -t 3 3>/proc/1/fd/1'"}}
---
x-scenario: {name: command as text and as list}
x-a: &a {image: probe, environment: {SEE: "printf '[%s]' \"$$@\""}}
services:
  a: {<<: *a, command: "one 'two words' \"it's\" a\\ b $$HOME *"}
  b: {<<: *a, command: ["", "line\nbreak", "both ' and \" here", "back\\slash", "#", "ü", " "]}
---
x-scenario: {name: empty command}
x-a: &a {image: probe, environment: {SEE: "printf '[%s]' \"$$@\""}}
services:
  a: {<<: *a, command: []}
  b: {<<: *a, command: ""}
  c: {<<: *a, command: null}
---
x-scenario: {name: entrypoint}
x-a: &a {image: probe, environment: {SEE: "printf '[%s]' \"$$@\""}}
services:
  a: {<<: *a, entrypoint: probe first}
  b: {<<: *a, entrypoint: [/bin/sh, -c], command: ["exec probe 'in a shell'\n"]}
  c: {<<: *a, entrypoint: ./probe, working_dir: /usr/local/bin, command: relative}
---
x-scenario: {name: empty entrypoint}
x-a: &a {image: probe, command: probe own, environment: {SEE: "printf '[%s]' \"$$@\""}}
services:
  a: {<<: *a, entrypoint: ""}
  b: {<<: *a, entrypoint: [""]}
  c: {<<: *a, entrypoint: []}
---
x-scenario: {name: missing program, fails: true, says: executable file not found}
services:
  a: {image: probe, entrypoint: nowhere}
---
x-scenario: {name: user by name}
x-a: &a {image: probe, environment: {SEE: "id; echo $$HOME; status CapEff"}}
services:
  a: {<<: *a, user: app}
  b: {<<: *a, user: "app:video"}
---
x-scenario: {name: user by number}
x-a: &a {image: probe, environment: {SEE: "id; echo $$HOME; can 'httpd -p 80'"}}
services:
  a: {<<: *a, user: "1000"}
  b: {<<: *a, user: "4321"}
  c: {<<: *a, user: "1001:44"}
---
x-scenario: {name: user with an empty part}
x-a: &a {image: probe, environment: {SEE: "id; echo $$HOME"}}
services:
  a: {<<: *a, user: "${UID:-}:${GID:-}"}
  b: {<<: *a, user: "1000:"}
  c: {<<: *a, user: ":44"}
---
x-scenario: {name: unknown user, fails: true, says: the image has no user "nemo"}
services:
  a: {image: probe, user: nemo}
---
x-scenario: {name: labels are no variables}
services:
  a: {image: probe, labels: {OWNER: me}, environment: {SEE: "echo [$$OWNER]"}}
---
x-scenario: {name: group_add}
services:
  a: {image: probe, user: "1000:1000", group_add: [video, 992, "993"], environment: {SEE: id}}
  b: {image: probe, group_add: ["44"], environment: {SEE: id}}
---
x-scenario: {name: working_dir}
x-a: &a {image: probe, environment: {SEE: "pwd -P; stat -c '%u %a' ."}}
services:
  a: {<<: *a, working_dir: /not/there yet/, user: "1000", read_only: true}
  b: {<<: *a, working_dir: /link}
---
x-scenario: {name: environment as a map}
services:
  a:
    image: probe
    environment:
      SEE: tr '\0\n' '\n|' </proc/1/environ | grep -E '^(V|v|FROM|HOME=|TERM)' | sort
      FROM_IMAGE: ""
      HOME: /own
      TERM: dumb
      V_NUMBER: 1.50
      V_TRUE: true
      V_QUOTES: '"both" ''kinds'''
      V_SPACES: "  a\tb  "
      V_LINES: "a\nb\r\n"
      V_SIGNS: "a=b #c \\n $$d %s"
      v.dotted-name: ü
---
x-scenario: {name: environment as a list, files: {.env: "V_PASSED=from the file\n"}}
services:
  a:
    image: probe
    environment: ["SEE=env | grep -E '^(V|FROM)' | sort", V_PASSED, V_UNSET, FROM_IMAGE, V_EMPTY=, 'V_QUOTED="a"', V_TWICE=1, V_TWICE=2]
---
x-scenario:
  name: env_file
  files:
    one.env: "# comment\nV_A=1 # comment\nexport V_B='$$x y'\nV_C=\"a\\nb\"\nV_D=one\nV_E=one\n"
    sub/two.env: "V_D=two\r\nV_F=\r\n"
services:
  a:
    image: probe
    env_file: [one.env, ./sub/two.env, {path: missing.env, required: false}]
    environment: {SEE: "env | grep -A0 ^V_ | grep -v ^-- | sort; echo \"$$V_C\"", V_E: own}
---
x-scenario: {name: interpolation, files: {.env: "SET=set\nEMPTY=\nBOTH=$${SET}-$${NONE:-x}\n"}}
services:
  a: {image: probe, environment: {SEE: "echo '$SET ${EMPTY:-a} ${EMPTY-b} ${NONE:-${SET}} ${SET:+c} $$d $BOTH $COMPOSE_PROJECT_NAME'"}}
---
x-scenario: {name: further variables, differs: identity}
services:
  a: {image: probe, environment: {SEE: "env | cut -d= -f1 | sort"}}
---
x-scenario:
  name: exec after setpriv
  exec: {"0": "id -u; cat /owned/seed", "1001": "id -u"}
services:
  a: {image: dropping, environment: {SEE: "id -u; status 'CapBnd|NoNewPrivs'"}}
---
x-scenario: {name: default capabilities, differs: capabilities}
services:
  a: {image: probe, environment: {SEE: status CapEff}}
---
x-scenario: {name: cap_drop and cap_add}
x-a: &a {image: probe, environment: {SEE: "status 'Cap...'; can 'chown 5 /www'"}}
services:
  a: {<<: *a, cap_drop: [ALL], healthcheck: {test: pidof httpd}}
  b: {<<: *a, cap_drop: [all], cap_add: [chown, CAP_NET_ADMIN]}
  c: {<<: *a, cap_drop: [NET_RAW, CHOWN], user: "1000"}
---
x-scenario: {name: cap_drop for a user, differs: setuid}
services:
  a: {image: probe, user: "1000", cap_drop: [ALL], environment: {SEE: "status 'Cap...'"}}
---
x-scenario: {name: no-new-privileges}
x-a: &a {image: probe, environment: {SEE: status NoNewPrivs}}
services:
  a: {<<: *a, security_opt: ["no-new-privileges:true"]}
  b: {<<: *a, security_opt: [no-new-privileges]}
  c: {<<: *a, security_opt: [no-new-privileges=false]}
---
# Compose 2.26 doesn't know the key.
x-scenario: {name: umask, expect: "a: 0027\n"}
services:
  a: {image: probe, umask: "027", environment: {SEE: umask}}
---
x-scenario: {name: ulimits}
services:
  a:
    image: probe
    ulimits: {nofile: {soft: 500, hard: 900}, nproc: 4000, core: 0}
    environment: {SEE: "grep -E 'open files|processes|core' /proc/1/limits"}
---
x-scenario: {name: default limit of open files}
services:
  a: {image: probe, environment: {SEE: "can 'test $$(ulimit -n) -gt 1024'"}}
---
# The lab's cgroups may have no controllers, without which Docker refuses or drops limits.
x-scenario:
  name: limits
  config: [limits.cpu.allowance, limits.cpu, limits.memory, limits.processes]
  expect: "limits.cpu.allowance = 50ms/100ms\nlimits.cpu = 0-0\nlimits.memory = 67108864B\nlimits.processes = 50\n"
services:
  a: {image: probe, cpus: "0.5", cpuset: "0", cpu_count: 1, mem_limit: 64M, pids_limit: 50}
---
x-scenario: {name: file capabilities, differs: file capabilities}
services:
  a: {image: capable, environment: {SEE: status CapEff}}
---
x-scenario:
  name: limits in deploy
  config: [limits.cpu.allowance, limits.memory, limits.processes]
  expect: "limits.cpu.allowance = 25ms/100ms\nlimits.memory = 67108864B\nlimits.processes = 50\n"
services:
  a: {image: probe, deploy: {resources: {limits: {cpus: "0.25", memory: 64M, pids: 50}}}}
