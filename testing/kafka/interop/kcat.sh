#!/usr/bin/env bash
# kcat as a client of clients.py, which describes the arguments and the lines. Its records have its own timestamps.
set -euo pipefail

options=(-b "$KAFKA_SERVERS" -Z)
if [[ -v KAFKA_CA ]]; then
  options+=(-X security.protocol=SASL_SSL -X "ssl.ca.location=$KAFKA_CA" -X "sasl.mechanism=$KAFKA_MECHANISM"
    -X "sasl.username=$KAFKA_USER" -X "sasl.password=$KAFKA_PASSWORD")
fi
if [[ $1 == session ]]; then
  # kcat reports the delivery only when it ends, so each record needs a process. Without -E, it also ends when its only broker disconnects.
  while read -r _ partition key value; do
    kcat -P -E "${options[@]}" -t "$2" -p "$partition" -k "$key" <<<"$value"
    echo 'done'
  done
  exit
elif [[ $1 == produce ]]; then
  exec kcat -P "${options[@]}" -t "$2" -z "$3" -K $'\t' -H source=test -H source= < <(cut --fields 2- | sed 's/\tNULL$/\t/')
fi
# kcat replaces this shell, and commits when it gets the signal.
{ cat >/dev/null && kill $$ 2>/dev/null; } <&0 >/dev/null &
exec kcat "${options[@]}" -X auto.offset.reset=earliest -X "client.rack=${KAFKA_ZONE:-}" -q -u -f 'record\t%p\t%o\t%T\t%k\t%s\t%h\n' -G "$3" "$2"
