#!/usr/bin/env bash
# Tests the chart and the manifests on a real Kubernetes: `testing/kubernetes/run.sh [chart] [upgrade] [outage] [identity] [manifests] [standby]`, all by default.
# Needs root on Debian 12, micromamba, a debug build and the tools of .ci/install.sh. `upgrade` and `outage` take released programs from
# testing/released/servers.sh. Tools and logs are kept in target/kubernetes; nothing else on the machine changes.
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"
folder=$target/kubernetes

if [[ ! -f $folder/installed ]]; then
  rm -rf "$folder"
  mkdir -p "$folder/debian"
  micromamba create --quiet --yes --prefix "$folder/conda" --override-channels --channel conda-forge \
    kubernetes-{server,node,client}=1.34.3 kubernetes-helm=4.2.0 etcd
  # Only unpacked: the installation would start a server.
  (cd "$folder/debian" && apt-get download --quiet=2 busybox-static containerd containernetworking-plugins crun libyajl2)
  for package in "$folder"/debian/*.deb; do dpkg-deb --extract "$package" "$folder/debian"; done
  touch "$folder/installed"
fi

(($#)) || set -- chart upgrade outage identity manifests standby
for scenario; do
  released=
  if [[ $scenario == upgrade || $scenario == outage ]]; then
    [[ $scenario == upgrade ]] && release=${RELEASES[-1]} || release=${RELEASES[-2]}
    released=$(testing/released/servers.sh "$release" carnax)
    [[ -n $released ]] || continue
  fi
  # The new network has no link to any other. The shell is process 1: it collects orphans, and all processes end with it.
  env --ignore-environment PYTHONPATH="$PYTHONPATH" PYTHONDONTWRITEBYTECODE=1 RELEASED="$released" \
    PATH="$programs:$folder/conda/bin:$folder/debian/usr/bin:$target/ci-tools/bin:/usr/sbin:/usr/bin" \
    unshare --net --mount --uts --ipc --pid --mount-proc --kill-child \
    bash -c '"$@"; exit' - python3 -u testing/kubernetes/main.py "$scenario" "$programs" "$folder"
done
