#!/bin/sh
# Runs `carnax`, with defaults that make `dev` reachable through published ports.
# As variables of the image, they would also open a frontend of a real cluster.
set -eu

# In the place of a server whose command is missing, `dev` would acknowledge records that no cluster has.
if [ $# -eq 0 ]; then
  if [ -n "${CARNAX_OBJECT_STORE:-}${CARNAX_METADATA:-}${CARNAX_BOOTSTRAP:-}" ]; then
    echo "settings of a cluster, but no command: set the entry point (in Kubernetes, command) to carnax-frontend or carnax-metadata-node," \
      "or run dev for a development server, which ignores these settings" >&2
    exit 2
  fi
  set -- dev
fi

if [ "$1" = dev ]; then
  export CARNAX_LISTEN="${CARNAX_LISTEN:-0.0.0.0:8080}"
  export CARNAX_KAFKA_LISTEN="${CARNAX_KAFKA_LISTEN:-0.0.0.0:9092}"
  export CARNAX_KAFKA_ADVERTISE="${CARNAX_KAFKA_ADVERTISE:-127.0.0.1:${CARNAX_KAFKA_LISTEN##*:}}"
  export CARNAX_PLAINTEXT_BETWEEN_MACHINES="${CARNAX_PLAINTEXT_BETWEEN_MACHINES:-true}"

  # The server is open only until its volume has a token.
  if [ -z "${CARNAX_ADMIN_TOKEN+set}" ]; then
    export CARNAX_ACCESS="${CARNAX_ACCESS:-open-to-the-network}"
  fi
fi
exec carnax "$@"
