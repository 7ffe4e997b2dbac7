volumes: {db: , uploads: }
services:
  app:
    image: wordpress:${TAG}
    restart: always
    ports: ["${LISTEN}:8080:80"]
    environment: {WORDPRESS_DB_HOST: db, WORDPRESS_DB_NAME: blog, WORDPRESS_DB_USER: blog, WORDPRESS_DB_PASSWORD: not-a-real-secret}
    volumes: [uploads:/usr/share/wordpress/wp-content/uploads]
  db:
    image: mariadb:10.11
    restart: always
    environment: {MARIADB_DATABASE: blog, MARIADB_USER: blog, MARIADB_PASSWORD: not-a-real-secret}
    volumes: [db:/var/lib/mysql]
