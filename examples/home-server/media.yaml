services:
  jellyfin:
    image: jellyfin/jellyfin:latest
    restart: always
    volumes: [config:/config, cache:/cache, "${MEDIA}:/media:ro"]
    healthcheck: # the image's own check also passes during a migration
      test: curl -fsSL http://localhost:8096/health | grep -x Healthy

volumes:
  config:
  cache:
