x-service: &service {image: probe, restart: always, networks: [edge]}
services:
  wiki:
    <<: *service
    labels:
      - traefik.enable=true
      - traefik.docker.network=edge
      - traefik.http.routers.wiki.rule=Host(`wiki.${DOMAIN}`)
      - traefik.http.routers.wiki.entrypoints=secure
      - traefik.http.routers.wiki.tls=true
      - traefik.http.routers.wiki.middlewares=guarded@docker
      - traefik.http.routers.plain.rule=Host(`wiki.${DOMAIN}`)
      - traefik.http.routers.plain.entryPoints=web
      - traefik.http.routers.plain.tls=false
      - traefik.http.routers.plain.middlewares=upgrade
      - traefik.http.middlewares.upgrade.redirectscheme.scheme=https
      - traefik.http.middlewares.upgrade.redirectscheme.permanent=true
      - traefik.http.middlewares.guarded.chain.middlewares=login, marks,small
      - traefik.http.middlewares.login.basicauth.users=test:$$apr1$$H6uskkkW$$IgXLP6ewTrSuBkTrqE8wj/
      - traefik.http.middlewares.marks.headers.customresponseheaders.X-Mark={{ .Text }} "<a>", b
      - traefik.http.middlewares.marks.headers.customrequestheaders.X-Remove=
      - traefik.http.middlewares.marks.headers.STSSeconds=600
      - traefik.http.middlewares.small.compress=true
      - traefik.http.services.wiki.loadbalancer.server.port=8080
      - traefik.http.services.wiki.loadbalancer.sticky.cookie.name=wiki
  my_files:
    <<: *service
    expose: ["9000", "8080"]
    labels:
      traefik.enable: true
      traefik.http.routers.files.rule: Host(`files.${DOMAIN}`) && PathPrefix(`/share`)
      traefik.http.routers.files.priority: 7
      traefik.http.routers.files.middlewares: limit,strip
      traefik.http.routers.files.tls.domains[0].main: ${DOMAIN}
      traefik.http.routers.files.tls.domains[0].sans: "*.${DOMAIN},b.${DOMAIN}"
      traefik.http.routers.closed.rule: Host(`closed.${DOMAIN}`)
      traefik.http.routers.closed.middlewares: lan
      traefik.http.routers.lost.rule: Host(`lost.${DOMAIN}`)
      traefik.http.routers.lost.middlewares: nowhere@docker
      traefik.http.routers.sso.rule: Host(`sso.${DOMAIN}`)
      traefik.http.routers.sso.middlewares: sso
      traefik.http.middlewares.sso.forwardAuth.address: http://wiki:8080/denied
      traefik.http.middlewares.lan.ipallowlist.sourcerange: 192.0.2.0/24, 203.0.113.0/24
      traefik.http.middlewares.strip.stripprefix.prefixes: /share
      traefik.http.middlewares.limit.ratelimit.average: 100
      traefik.http.middlewares.limit.ratelimit.period: 2
  bare: {<<: *service, expose: ["8080"], labels: [traefik.enable=true]}
  hidden: {<<: *service, labels: ["traefik.http.routers.hidden.rule=Host(`hidden.${DOMAIN}`)"]}
  vpn: *service
  client:
    image: probe
    restart: always
    network_mode: service:vpn
    environment: {FIRST: "echo client >/www/index.html; httpd -p 8081 -h /www; httpd() { :; }"}
    labels:
      traefik.enable: "true"
      traefik.tcp.routers.raw.rule: HostSNI(`*`)
      traefik.tcp.routers.raw.entrypoints: raw
      traefik.tcp.services.raw.loadbalancer.server.port: "8081"
networks: {edge: {name: edge}}
