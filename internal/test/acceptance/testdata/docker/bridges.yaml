x-scenario: {name: subnet and fixed addresses, then: V=2}
services:
  a: {image: probe, depends_on: [first], networks: {default: {ipv4_address: 172.30.5.5}}, environment: {SEE: "own; ip route | cut -d ' ' -f 1-3; echo ${V:-1}"}}
  first: {image: probe}
networks: {default: {ipam: {config: [{subnet: 172.30.5.0/29, gateway: 172.30.5.6}]}}}
---
x-scenario: {name: two networks, differs: networks}
services:
  a: {image: probe, networks: [front, back], environment: {SEE: "ls /sys/class/net | grep -c eth"}}
networks: {front: , back: }
---
x-scenario: {name: port on an internal network, differs: internal, connect: ["tcp 127.0.0.1:28201"]}
services:
  a: {image: probe, ports: ["127.0.0.1:28201:8080"]}
networks: {default: {internal: true}}
---
x-scenario: {name: published port of a neighbour}
services:
  a:
    image: probe
    extra_hosts: ["server:host-gateway"]
    depends_on: [login]
    environment: {SEE: "soon get login.example.net; try() { timeout 3 wget -q -O - server:28202 2>&1; }; while try | grep -q refused; do sleep 1; done 2>/dev/null; can try"}
  login: {image: probe, ports: ["28202:8080"], networks: {default: {aliases: [login.example.net]}}}
