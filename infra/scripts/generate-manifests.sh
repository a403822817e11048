#!/usr/bin/env bash
# Writes the plain manifests from the chart: `infra/scripts/generate-manifests.sh [FOLDER]`, by default into infra/kubernetes.
set -euo pipefail
infra=$(dirname "${BASH_SOURCE[0]}")/..
folder=${1:-$infra/kubernetes}

# render FILE VALUES. The settings and the registry are in kustomization.yaml.
# Images are named after their programs, so that it can give nodes and frontends different tags.
render() {
  local program=carnax-metadata-node
  [[ $1 != frontends.yaml ]] || program=carnax-frontend
  {
    echo "# Generated from infra/chart by infra/scripts/generate-manifests.sh. Do not edit."
    helm template carnax "$infra/chart" --namespace carnax --show-only "templates/$1" \
      --set "objectStore.url=s3://unused,image.registry=,serviceAccount.name=default,$2" |
      sed 's/ *$//; /^$/d; /^# Source:/d; /^      annotations:$/d; /checksum\/settings/d' |
      sed "s/image: \"carnax:/image: \"$program:/"
  } >"$folder/tls/$1"
}

for file in metadata-nodes.yaml frontends.yaml restore.yaml; do
  [[ $file == restore.yaml ]] && restore=true || restore=false
  render "$file" "restore.enabled=$restore"
done
