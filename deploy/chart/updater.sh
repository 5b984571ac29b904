#!/bin/sh
# Replaces the outdated pods of the StatefulSet $NAME, and never takes a second pod while one is down.
# The image has no JSON parser. The API server escapes quotation marks in strings, so these patterns match only fields.
set -u
trap 'exit 0' TERM

api() { # PATH [CURL_ARGUMENT...]
  path=$1
  shift
  printf 'Authorization: Bearer %s' "$(cat "$ACCOUNT/token")" |
    curl -fsS --max-time 20 --cacert "$ACCOUNT/ca.crt" -H @- -H 'Content-Type: application/json' "$@" "$API/$path?pretty=false"
}
has() { printf %s "$1" | grep -q "$2"; }
field() { printf %s "$1" | grep -o "\"$2\":\"\?[-a-z0-9]*" | head -n 1 | sed 's/.*[:"]//'; }

step() {
  pods=api/v1/namespaces/$NAMESPACE/pods
  stateful_set=$(api "apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$NAME") || return
  revision=$(field "$stateful_set" updateRevision)
  [ "$(field "$stateful_set" generation)" = "$(field "$stateful_set" observedGeneration)" ] || return
  down=0 last_ready='' last_unready=''
  for ordinal in $(seq 0 $(($(field "$stateful_set" replicas) - 1))); do
    if ! pod=$(api "$pods/$NAME-$ordinal") || has "$pod" '"deletionTimestamp":'; then
      down=$((down + 1))
      continue
    fi
    outdated=''
    [ "$(field "$pod" controller-revision-hash)" = "$revision" ] || outdated="$NAME-$ordinal/$(field "$pod" uid)"
    if has "$pod" '{"type":"Ready"[^}]*"status":"True"'; then
      last_ready=${outdated:-$last_ready}
    elif [ -n "$outdated" ] && ! has "$pod" '"state":{"running"'; then
      # It has no vote to lose, and the new revision may be what mends it.
      echo "deleting ${outdated%/*}, which does not run"
      api "$pods/${outdated%/*}" -X DELETE -d "{\"preconditions\":{\"uid\":\"${outdated#*/}\"}}" >/dev/null
      return
    else
      down=$((down + 1)) last_unready=${outdated:-$last_unready}
    fi
  done
  case $down in
    0) next=$last_ready ;;
    1) next=$last_unready ;;
    *) next='' ;;
  esac
  if [ -n "$next" ]; then
    # Unlike a deletion, an eviction is refused by the disruption budget if another pod has gone down just now.
    echo "evicting ${next%/*}"
    api "$pods/${next%/*}/eviction" -d "{\"apiVersion\":\"policy/v1\",\"kind\":\"Eviction\",\"metadata\":{\"name\":\"${next%/*}\"},
      \"deleteOptions\":{\"preconditions\":{\"uid\":\"${next#*/}\"}}}" >/dev/null
  elif [ -n "$last_ready$last_unready" ]; then
    echo "waiting for $down pods that are not ready"
  fi
}

while :; do
  step
  sleep 5 &
  wait $!
done
