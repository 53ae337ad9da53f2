#!/bin/sh
# Runs a command, or the server if the arguments are options or a configuration file. The server takes over its
# directory and drops root by itself.
set -f
case ${1:-} in
'' | -* | *.conf) set -- redis-server "$@" ;;
esac
# shellcheck disable=SC2086 # the variable holds several arguments
case ${1##*/} in
redis-server | valkey-server) exec "$@" ${VALKEY_EXTRA_FLAGS:-} ;;
esac
exec "$@"
