#!/bin/sh
# Debian's valkey-cli is older than Valkey 9, which has added this name for the password.
[ -z "${VALKEYCLI_AUTH:-}" ] || export REDISCLI_AUTH="$VALKEYCLI_AUTH"
exec /usr/bin/valkey-cli "$@"
