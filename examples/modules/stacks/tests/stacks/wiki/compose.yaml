services:
  web:
    image: nginx:1.28.0
    restart: always
    environment:
      TZ: ${TZ}
