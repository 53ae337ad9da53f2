# An image that replaces redis and valkey/valkey by its name alone: see docs/getting-started/replace-a-redis-container.md. "make image" builds it.
ARG REDOUBT_IMAGE=redoubt
FROM ${REDOUBT_IMAGE} AS program

FROM debian:trixie-slim
# The user id is that of both originals. Scripts written for their Alpine variants need more of sh than dash has, and
# the tools of BusyBox. /data is open to all, since a service may choose any user.
RUN set -eu; \
    for name in redis valkey; do \
        groupadd --system --non-unique --gid 999 $name; \
        useradd --system --non-unique --uid 999 --gid 999 $name; \
        install -d -m 1777 -o 999 -g 999 /data /run/$name; \
        ln -s redoubt /usr/local/bin/$name-server; \
        ln -s redoubt /usr/local/bin/$name-sentinel; \
        ln -s cli.sh /usr/local/bin/$name-cli; \
    done; \
    apt-get update; \
    apt-get install --yes --no-install-recommends busybox netcat-openbsd procps valkey-tools; \
    rm -rf /var/lib/apt/lists/*; \
    for tool in benchmark check-aof check-rdb; do ln -s /usr/bin/valkey-$tool /usr/local/bin/redis-$tool; done; \
    for tool in $(busybox --list); do command -v $tool >/dev/null || ln -s busybox /usr/bin/$tool; done; \
    ln -sf bash /usr/bin/sh
COPY --from=program /usr/local/bin/redoubt /usr/local/bin/
COPY --from=program /etc/ssl/certs /etc/ssl/certs
COPY --from=program /usr/share/doc/redoubt /usr/share/doc/redoubt
COPY cli.sh docker-entrypoint.sh /usr/local/bin/
ENV REDIS_SERVER_USER=999:999
# As in both originals, because clients never connect through the container's loopback interface. A configuration that
# sets protected-mode overrides this.
ENV REDOUBT_PROTECTED_MODE=no
VOLUME /data
WORKDIR /data
EXPOSE 6379
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["redis-server"]
