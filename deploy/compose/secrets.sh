#!/bin/sh
# Adds the missing secrets to .env, which Compose reads. Existing ones are kept.
set -eu
cd "$(dirname "$0")"
umask 077
touch .env
# An editor may have left the last line unterminated.
[ -z "$(tail -c 1 .env)" ] || echo >>.env

has() { grep -q "^$1=" .env; }
add() { has "$1" || echo "$1=$2" >>.env; }
add_secret() {
    secret=$(openssl rand -hex 32)
    add "$1" "$secret"
}

# Only a new installation gets today's defaults without being asked.
if ! has API_KEY && [ -z "${API_KEY:-}" ]; then
    add DEFAULT_ACCESS closed
    add STORE_REDIS_PUBLISHES false
    add_secret HOOK_KEY
fi
for name in CLUSTER_SECRET RESP_PASSWORD ADMIN_PASSWORD API_KEY TOKEN_SECRET GRAFANA_PASSWORD; do
    add_secret "$name"
done

status=0
# Takes a variable, what has changed, and the values for the old and the new behaviour.
ask() {
    has "$1" && return
    [ "$status" = 1 ] || echo "Defaults changed in version 0.7.0. Add each choice to $PWD/.env."
    printf '\n%s\n  To keep the old behaviour:  %s\n  For the new one:            %s\n' "$2" "$1=$3" "$1=$4"
    status=1
}
ask DEFAULT_ACCESS "Every user had access where no roles are listed. Now that takes a grant." allow closed
ask STORE_REDIS_PUBLISHES "Everything that Redis clients published was stored. Now it is plain Pub/Sub." true false
ask HOOK_KEY "Hooks and RPC backends, if you have any, received API_KEY. Now they get a key of their own." \
    "<the value of API_KEY>" "<a new secret that your backends accept>"
exit "$status"
