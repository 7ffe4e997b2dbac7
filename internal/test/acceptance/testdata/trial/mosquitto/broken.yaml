# Settings for Mosquitto 1 have no listener. Mosquitto 2 then keeps running, but listens only on loopback.
configs:
  settings:
    content: |
      persistence true
      persistence_location /mosquitto/data/
