services:
  web:
    image: example/service:1 # in the lab's registry
    healthcheck: {test: test /proc/1/fd/0 -ef /dev/null} # only the launcher does that
