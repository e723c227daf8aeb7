#!/usr/bin/env bash
# A surge of new connections, each of which reads a room's position over HTTP. Fails unless all of them succeed.
#
#   [TOKEN=...] surge.sh h2load|vegeta URL [CONNECTIONS_PER_SECOND [SECONDS]]
set -euo pipefail
usage="usage: surge.sh h2load|vegeta URL [CONNECTIONS_PER_SECOND [SECONDS]]"
tool=${1:?$usage} rate=${3:-500} seconds=${4:-10}
url="${2:?$usage}/streams/${ROOM_PREFIX:-load-}surge?offset=now"
if [[ ! "$tool $rate $seconds" =~ ^(h2load|vegeta)(\ [1-9][0-9]*){2}$ ]]; then
    echo "$usage" >&2
    exit 2
fi
headers=()
[[ -z ${TOKEN:-} ]] || headers=(--header "Authorization: Bearer $TOKEN")

# Both tools exit with 0 whatever the answers are.
if [[ $tool == h2load ]]; then
    count=$((rate * seconds))
    report=$(h2load --h1 --clients "$count" --requests "$count" --rate "$rate" -T 10 "${headers[@]}" "$url")
    success="^status codes: $count 2xx"
else
    report=$(echo "GET $url" |
        vegeta attack -rate "$rate" -duration "${seconds}s" -timeout 10s -keepalive=false "${headers[@]}" |
        vegeta report)
    success='^Status Codes +\[code:count\] +200:[0-9]+ *$'
fi
echo "$report"
grep -qE "$success" <<<"$report" || { echo "not all requests succeeded" >&2; exit 1; }
