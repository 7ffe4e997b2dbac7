x-scenario: {name: own name}
services:
  a: {image: probe, environment: {SEE: "can 'test $$(hostname -i) = $$(own)'; can 'test $$(hostname) = $$(cat /etc/hostname)'; soon get a; get localhost"}}
---
x-scenario: {name: hostname}
services:
  a: {image: probe, hostname: box, environment: {SEE: "hostname; hostname -f; cat /etc/hostname; echo $$HOSTNAME; soon get mail.example.net"}}
  b: {image: probe, hostname: mail.example.net, environment: {SEE: "hostname; hostname -f; can 'test $$(hostname -i) = $$(own)'; soon get box"}}
---
x-scenario: {name: domainname, differs: domainname}
services:
  a: {image: probe, hostname: mail, domainname: example.net, environment: {SEE: "hostname; hostname -f; echo $$HOSTNAME; cat /proc/sys/kernel/domainname"}}
---
x-scenario: {name: names of a service}
services:
  a: {image: probe, environment: {SEE: "for n in db_main DB_Main db_main. shop-db_main-1 shop-a-1; do soon get $$n; can \"getent ahostsv4 $$n\"; done"}}
  db_main: {image: probe, expose: ["9", 10-12/udp]}
---
x-scenario: {name: name with the network}
services:
  a: {image: probe, environment: {SEE: "soon get a; can 'get a.shop_default'"}}
---
x-scenario: {name: container_name and aliases and links}
services:
  a: {image: probe, links: ["db:linked"], environment: {SEE: "for n in My_DB.1 alias db.example.net linked; do soon get $$n; done"}}
  db: {image: probe, container_name: My_DB.1, networks: {default: {aliases: [alias, db.example.net]}}}
---
x-scenario: {name: name server of Docker}
services:
  a: {image: probe, user: "1000", environment: {SEE: "soon get a; can 'nslookup -type=a a. 127.0.0.11 | grep $$(own)'"}}
---
# musl fails a lookup if one of its two questions gets an error.
x-scenario: {name: question for an IPv6 address}
services:
  a: {image: probe, environment: {SEE: "soon get a; nslookup -type=aaaa a. | grep -cE 'NXDOMAIN|REFUSED|SERVFAIL'"}}
---
x-scenario: {name: files in etc are writable}
services:
  a: {image: probe, environment: {SEE: "echo 192.0.2.9 own >>/etc/hosts; getent hosts own; can 'echo >>/etc/resolv.conf'; stat -c '%u %a' /etc/hosts /etc/hostname"}}
---
x-scenario: {name: extra_hosts}
services:
  a:
    image: probe
    extra_hosts: ["nas:192.0.2.7", "six=2001:db8::7", "b=192.0.2.8", "host.docker.internal:host-gateway"]
    environment: {SEE: "getent hosts nas six b; can 'ping -c 1 host.docker.internal'"}
  b: {image: probe, extra_hosts: {nas: 192.0.2.6}, environment: {SEE: getent hosts nas}}
---
x-scenario: {name: dns_search}
services:
  a: {image: probe, dns_search: [example.net, example.org], environment: {SEE: grep ^search /etc/resolv.conf}}
---
x-scenario: {name: dns}
services:
  a: {image: probe, dns: 127.0.0.53, network_mode: bridge, environment: {SEE: grep ^nameserver /etc/resolv.conf}}
---
x-scenario: {name: one network by name}
services:
  a: {image: probe, networks: [back], environment: {SEE: "soon get db; ls /sys/class/net | grep eth; cat /sys/class/net/eth0/mtu"}}
  db: {image: probe, networks: {back: }}
networks: {back: {driver: bridge}}
---
x-scenario: {name: ports, connect: ["tcp 127.0.0.1:28101", "tcp 127.0.0.1:28102", "tcp 127.0.0.2:28102", "tcp 127.0.0.1:28104", "tcp 127.0.0.1:28105"]}
services:
  a:
    image: probe
    ports: ["28101:8080", "127.0.0.2:28102:8080/tcp", "28103-28104:8079-8080", {target: 8080, published: 28105}]
---
x-scenario: {name: port on IPv6, differs: ipv6, connect: ["tcp [::1]:28106"]}
services:
  a: {image: probe, ports: ["28106:8080"]}
---
x-scenario: {name: first port is unused, connect: ["tcp 127.0.0.1:28108"], rollout: 'healthy_deadline = "30s"', says: doesn't listen on port 443, then: V=2}
services:
  a: {image: probe, ports: ["28107:443", "28108:8080"], environment: {SEE: "echo ${V:-1}"}}
---
x-scenario: {name: sysctls}
x-a: &a {image: probe, environment: {SEE: "cd /proc/sys; cat net/core/somaxconn net/ipv4/ip_local_port_range net/ipv4/ip_unprivileged_port_start"}}
services:
  a: {<<: *a, sysctls: {net.core.somaxconn: 777, net.ipv4.ip_unprivileged_port_start: 500}}
  b: {<<: *a, sysctls: ["net.ipv4.ip_local_port_range=20000 30000"]}
---
x-scenario: {name: replicas, differs: replicas}
services:
  a: {image: probe, depends_on: [web], environment: {SEE: "soon get web; getent ahostsv4 web | grep -c STREAM"}}
  web: {image: probe, deploy: {replicas: 2}}
---
x-scenario: {name: profiles and no replicas, files: {.env: "COMPOSE_PROFILES=with,more\n"}}
services:
  a: {image: probe, scale: 1, environment: {SEE: "soon get chosen; can 'get other'; can 'get none'"}}
  chosen: {image: probe, profiles: [with]}
  other: {image: probe, profiles: [without]}
  none: {image: probe, scale: 0}
