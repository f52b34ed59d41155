#!/usr/bin/env bash
# Usage: bash curl.sh [URL]. Needs curl 7.84 and jq.
set -euo pipefail
URL=${1:-http://127.0.0.1:4512}
[ -z "${ANKYLO_TLS_CA-}" ] || export CURL_CA_BUNDLE=$ANKYLO_TLS_CA
api() { curl -sS ${ANKYLO_TOKEN:+--oauth2-bearer "$ANKYLO_TOKEN"} "$@"; }
status() { api -o /dev/null -w '%{http_code}' "$@"; }
KEYS=$URL/v1/kv/curl%20demo

# Put and get.
first=$(api -f -X PUT "$KEYS/a" -d Grüße | jq -r .versionstamp)
echo "get: $(api -f "$KEYS/a")"

# Compare-and-set. The second attempt has a stale ETag.
etag=$(api -f -o /dev/null -w '%header{etag}' "$KEYS/a")
for value in one stale; do
  echo "cas: $(status -X PUT "$KEYS/a" -H "If-Match: $etag" -d $value)"
done

# Paging.
api -f -o /dev/null -X PUT "$KEYS/b" -d two
api -f -o /dev/null -X PUT "$KEYS/c" -d three
cursor=
while true; do
  page=$(api -f "$URL/v1/kv?prefix=curl%20demo/&limit=2${cursor:+&cursor=$cursor}")
  jq -r '"page: " + ([.entries[].value] | join(" "))' <<<"$page"
  cursor=$(jq -r '.cursor // empty' <<<"$page")
  [ -n "$cursor" ] || break
done

# Watch. Disconnect after each commit, and resume from its ID.
last=$first
for _ in 1 2 3; do
  id=
  while read -r field text; do
    case $field in
      event:) event=$text ;;
      id:) id=$text ;;
      data:)
        if [ "$event" = reset ]; then echo "List again: $text" >&2; exit 1; fi
        if [ "$event" = set ]; then echo "watch: $(jq -r .value <<<"$text")"; fi ;;
      '') if [ -n "$id" ]; then last=$id; [ "$event" = progress ] || break; id=; fi ;;
    esac
  done < <(exec curl -fsN ${ANKYLO_TOKEN:+--oauth2-bearer "$ANKYLO_TOKEN"} \
    -H "Last-Event-ID: $last" "$URL/v1/watch?prefix=curl%20demo/")
  kill $! 2>/dev/null || true
done

# Lock: acquire, fail to acquire again, renew, release.
LOCK=$URL/v1/kv/lock/curl
held=$(api -f -X PUT "$LOCK?ttl=30s" -H 'If-None-Match: *' -d me | jq .versionstamp)
echo "lock: $(status -X PUT "$LOCK?ttl=30s" -H 'If-None-Match: *' -d rival)"
held=$(api -f -X PUT "$LOCK?ttl=30s" -H "If-Match: $held" -d me | jq .versionstamp)
echo "unlock: $(status -X DELETE "$LOCK" -H "If-Match: $held")"
