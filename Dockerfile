# Builds a static binary and copies it into an empty image. It uses no feature of BuildKit, so that the
# builder of every Docker can run it.
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=dev
ARG COMMIT=
ARG DATE=
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-s -w -X main.version=${VERSION} -X main.commit=${COMMIT} -X main.date=${DATE}" -o /out/redoubt ./cmd/redoubt \
    && mkdir /out/data /out/tmp

FROM scratch
COPY --from=build /out/redoubt /usr/local/bin/redoubt
# The CAs of the web, for backups to https://
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY LICENSE NOTICE THIRD-PARTY.txt /usr/share/doc/redoubt/
# A new named volume takes its owner from the directory that it covers.
COPY --from=build --chown=65532:65532 /out/data /data
COPY --from=build --chown=65532:65532 /out/data /archive
COPY --from=build --chown=65532:65532 /out/data /secret
# "redoubt backup verify" and "redoubt archive verify" unpack a state here.
COPY --from=build --chown=65532:65532 /out/tmp /tmp
USER 65532:65532
# Clients never connect through the loopback interface of the container, so the protected mode would refuse
# them all, as in the image of Redis. Set REDOUBT_REQUIREPASS before you publish the port to others.
ENV REDOUBT_LISTEN=0.0.0.0:6379 \
    REDOUBT_RAFT_LISTEN=0.0.0.0:16379 \
    REDOUBT_DATA_DIR=/data \
    REDOUBT_PROTECTED_MODE=no
VOLUME /data
EXPOSE 6379 16379 26379
# A node that opens or receives its data is healthy. The check knows the settings that are variables, such as
# REDOUBT_LISTEN= and REDOUBT_TLS_LISTEN, but no arguments.
HEALTHCHECK --interval=5s --timeout=15s --start-period=30s --retries=3 \
    CMD ["/usr/local/bin/redoubt", "health"]
ENTRYPOINT ["/usr/local/bin/redoubt"]
