volumes: {data: }
configs:
  users: {content: "alice:not-a-real-secret"}
  settings:
    content: |
      [auth]
      type = htpasswd
      htpasswd_filename = /etc/radicale/users
      htpasswd_encryption = plain
services:
  app:
    image: ghcr.io/kozea/radicale:${TAG}
    ports: ["${LISTEN}:8080:5232"]
    configs: [{source: settings, target: /etc/radicale/config}, {source: users, target: /etc/radicale/users}]
    volumes: [data:/var/lib/radicale]
