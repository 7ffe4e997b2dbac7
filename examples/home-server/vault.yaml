services:
  vaultwarden:
    image: vaultwarden/server:latest
    restart: always
    volumes: [data:/data]
    environment:
      DOMAIN: ${URL}
      IP_HEADER: X-Forwarded-For
      SIGNUPS_ALLOWED: "true" # set to "false" after you have created your account

volumes:
  data:
