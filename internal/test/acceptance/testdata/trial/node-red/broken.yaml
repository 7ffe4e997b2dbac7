# A migration deletes the flows, and writes settings that need a module which the image doesn't have.
services:
  migrate:
    image: nodered/node-red:${TAG}
    entrypoint: [sh, -ec, "cd /data; rm flows.json .flows.json.backup; echo 'require(`bcrypt`)' >settings.js"]
    volumes: [data:/data]
  app:
    depends_on: {migrate: {condition: service_completed_successfully}}
