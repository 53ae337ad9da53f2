# The ways in which applications run Redis. A service whose name begins with "open" has no password.
x-service: &service
  image: ${IMAGE}
  healthcheck: &check
    test: [CMD, redis-cli, ping]
    interval: 3s
    retries: 100
services:
  open-anonymous-volume:
    <<: *service
  open-without-chown:
    <<: *service
    command: redis-server --save "" --appendonly no
    cap_drop: [ALL]
    cap_add: [SETUID, SETGID]
  open-other-user:
    <<: *service
    user: "1000:1000"
    command: ["--loglevel warning"]
    volumes: [./other-user:/data]
    healthcheck:
      <<: *check
      test: set -o pipefail; redis-cli -h "$$(hostname -i)" ping | grep PONG && nc -z 127.0.0.1 6379
  read-only:
    <<: *service
    read_only: true
    command: --appendonly yes --save 60 1 --requirepass ${REDIS_PASSWORD}
    volumes: [./made-by-docker:/data]
  valkey:
    <<: *service
    command: valkey-server
    environment:
      VALKEY_EXTRA_FLAGS: --requirepass ${REDIS_PASSWORD} --maxmemory 64mb --maxmemory-policy volatile-lfu
      VALKEYCLI_AUTH: ${REDIS_PASSWORD}
    healthcheck:
      <<: *check
      test: valkey-cli ping | grep PONG && pgrep valkey-server
  shell:
    <<: *service
    command: [sh, -c, 'redis-server --appendonly yes --requirepass "$$REDIS_PASSWORD"']
    environment: [REDIS_PASSWORD]
    volumes: [./mounted-project:/data]
  generated-file:
    <<: *service
    entrypoint:
      - /bin/sh
      - -c
      - |
        umask 077
        echo -e "dir /store\nrequirepass ${REDIS_PASSWORD}\nuser probe on nopass +ping" >/etc/generated.conf
        exec redis-server /etc/generated.conf
    volumes: [/store]
  redis:
    <<: *service
    command: redis-server --requirepass ${REDIS_PASSWORD}
    volumes: [redis:/data]
volumes: {redis: {}}
