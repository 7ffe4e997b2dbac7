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
x-scenario: {name: name server in resolv.conf}
x-a: &a {image: probe, environment: {SEE: "grep ^nameserver /etc/resolv.conf; soon get db; getent hosts db >/dev/null && echo resolves"}}
services:
  a: *a
  b: {<<: *a, user: "1000", read_only: true}
  c: {<<: *a, network_mode: "service:lender"}
  lender: {image: probe, environment: {FIRST: "httpd() { :; }"}}
  db: {image: probe}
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
x-scenario: {name: none reaches nothing, connect: ["tcp 127.0.0.1:28209"]}
services:
  a:
    image: probe
    network_mode: none
    depends_on: [b]
    ports: ["127.0.0.1:28209:8080"]
    environment: {SEE: "can 'soon get 127.0.0.1'; can 'timeout 3 getent hosts b'; can 'ping -c 1 -W 2 172.30.9.5'; can 'ping -c 1 -W 2 172.30.9.1'"}
  b: {image: probe, networks: {default: {ipv4_address: 172.30.9.5}}, environment: {SEE: "can 'ping -c 1 -W 2 172.30.9.1'"}}
networks: {default: {ipam: {config: [{subnet: 172.30.9.0/24}]}}}
---
x-scenario: {name: none has an address, differs: none}
services:
  a: {image: probe, network_mode: none, environment: {SEE: "can 'ls /sys/class/net/eth0'"}}
---
x-scenario: {name: dns_search}
services:
  a: {image: probe, dns_search: [example.net, example.org], environment: {SEE: grep ^search /etc/resolv.conf}}
---
x-scenario: {name: dns}
services:
  a: {image: probe, dns: 127.0.0.53, network_mode: bridge, environment: {SEE: grep ^nameserver /etc/resolv.conf}}
---
x-scenario:
  name: search domain of the server
  before: "[ -z \"$(grep -v 'nameserver 127.0.0.9' /etc/resolv.conf)\" ]; echo search home.example >>/etc/resolv.conf" # only in a lab's own file
  after: "! grep -q home.example /etc/resolv.conf || sed -i /home.example/d /etc/resolv.conf"
x-a: &a {image: probe, environment: {SEE: "soon get db; can 'getent hosts nas'; can 'getent hosts printer'"}}
services:
  a: *a
  b: {<<: *a, dns_search: office.example}
  c: {<<: *a, dns_search: .}
  db: {image: probe, networks: {default: {aliases: [nas.home.example, printer.office.example]}}}
---
x-scenario: {name: dns beside other services}
services:
  a:
    image: probe
    dns: 172.30.12.53
    networks: [default]
    depends_on: [names]
    environment: {SEE: "soon get db; soon getent hosts nas.lan; can 'getent hosts missing.lan'"}
  db: {image: probe}
  names:
    image: example/dnsmasq:1
    command: [--no-hosts, "--host-record=nas.lan,192.0.2.7", --local=/#/]
    networks: {default: {ipv4_address: 172.30.12.53}}
networks: {default: {ipam: {config: [{subnet: 172.30.12.0/24}]}}}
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
x-scenario:
  name: ports on IPv6
  connect: ["tcp [::1]:28106", "tcp 127.0.0.1:28106", "tcp [::1]:28131", "tcp [::1]:28132", "tcp 127.0.0.1:28132", "tcp [::1]:28133"]
services:
  a: {image: probe, ports: ["28106:8080", "[::]:28131:8080", "0.0.0.0:28132:8080", "[::1]:28133:8080"]}
---
x-scenario: {name: large range on IPv6, differs: ipv6, connect: ["tcp [::1]:29000"]}
services:
  a: {image: probe, ports: ["29000-29256:8080-8336"]}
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
x-scenario: {name: ports of replicas, differs: replica ports, connect: ["tcp 127.0.0.1:28120", "tcp 127.0.0.1:28121"]}
services:
  a: {image: probe, depends_on: [web], environment: {SEE: "soon get web >/dev/null"}}
  web: {image: probe, ports: ["28120-28121:8080"], deploy: {replicas: 2}}
---
x-scenario: {name: replicas}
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
---
x-scenario: {name: mac_address, then: V=2}
x-a: &a {image: probe, environment: {SEE: "cat /sys/class/net/eth0/address; echo ${V:-1}"}}
services:
  b: {<<: *a, networks: {default: {mac_address: "02:42:ac:11:73:02"}}}
---
# The lab's Docker ignores the short form.
x-scenario: {name: mac_address of a service, expect: "a: 02:42:ac:11:73:01\n"}
services:
  a: {image: probe, mac_address: "02:42:AC:11:73:01", environment: {SEE: cat /sys/class/net/eth0/address}}
---
x-scenario: {name: long form of ports, connect: ["tcp 127.0.0.3:28109", "tcp 127.0.0.1:28109", "tcp 127.0.0.1:28110"]}
services:
  a:
    image: probe
    ports:
      - {name: web, target: 8080, published: "28109", host_ip: 127.0.0.3, protocol: tcp, mode: host, app_protocol: http}
      - {target: 8080, published: "28110", protocol: udp}
---
x-scenario: {name: network of another service, connect: ["tcp 127.0.0.1:28111"], then: V=2}
x-see: &see "hostname; getent hosts nas; own; soon get localhost; soon wget -q -O - localhost:8081; soon get db; echo ${V:-1}"
services:
  a:
    image: probe
    container_name: shop-a-1
    hostname: box
    extra_hosts: ["nas:192.0.2.7"]
    ports: ["28111:8081"]
    networks: {default: {ipv4_address: 172.30.73.5}}
    environment: {SEE: *see}
  b: {image: probe, network_mode: "service:a", depends_on: [a], environment: {FIRST: "httpd -p 8081 -h /www; httpd() { :; }", SEE: *see}}
  c: {image: probe, user: "1000", network_mode: "container:shop-a-1", depends_on: [a], environment: {FIRST: "httpd() { :; }", SEE: *see}}
  db: {image: probe}
networks: {default: {ipam: {config: [{subnet: 172.30.73.0/24}]}}}
---
x-scenario: {name: restart of the service with the network, differs: follows, then: restart}
services:
  a: {image: probe, environment: {SEE: "can 'timeout 20 sh -c \"until wget -q -O - localhost:8081; do sleep 1; done\"'"}}
  client: {image: probe, network_mode: "service:a", depends_on: [a], environment: {FIRST: "httpd -p 8081 -h /www; httpd() { :; }"}}
---
x-scenario:
  name: network of the host
  differs: host
  before: ip link add name home73 type bridge; ip link set home73 up; ip address add 198.19.250.1/24 dev home73
  after: ip link delete home73
  stack: host_network = { parent = "home73", addresses = { a = "198.19.250.9/24" } }
services:
  a: {image: probe, network_mode: host, environment: {SEE: "ip -o address | grep -o '198.19.250.[0-9]*/24'"}}
