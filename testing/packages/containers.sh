#!/usr/bin/env bash
# Tries a release on clean systems, as an image and with Compose: `testing/packages/containers.sh FOLDER [12] [13] [compose]`, all by default.
# Needs root on Debian 12, micromamba and the tools of .ci/install.sh. Podman runs in namespaces without a link to any other network.
set -euo pipefail
release=$(realpath "$1")
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

if (($$ != 1)); then
  testing/packages/install.sh
  scratch=$(mktemp -d -p "$target/packages")
  trap 'rm -rf "$scratch"' EXIT
  # The inner shell is process 1: it collects orphans, and all containers end with it.
  env --ignore-environment HOME="$scratch" PATH=/usr/sbin:/usr/bin CARGO_TARGET_DIR="$target" LANG=C.UTF-8 AWS_EC2_METADATA_DISABLED=true \
    unshare --net --mount --uts --ipc --pid --mount-proc --kill-child testing/packages/containers.sh "$release" "${@:2}"
  exit
fi

# Podman must change neither the files nor the control groups of the machine. Limits of memory therefore have no effect.
ip link set lo up
for folder in /run /var/lib /var/tmp /dev/shm /etc/containers; do mount --no-mtab --types tmpfs tmpfs "$folder"; done
! mountpoint --quiet /sys/fs/cgroup/unified || umount /sys/fs/cgroup/unified
findmnt --submounts --list --noheadings --output TARGET /sys/fs/cgroup | xargs --max-args 1 mount --options remount,bind,ro
echo 'nameserver 127.0.0.1' >/run/resolv.conf
mount --bind /run/resolv.conf /etc/resolv.conf
printf '#!/bin/sh\nexec /usr/bin/crun --cgroup-manager=disabled "$@"\n' | install -D /dev/stdin /run/bin/crun

echo '{"default": [{"type": "insecureAcceptAnything"}], "transports": {"docker": {"": [{"type": "reject"}]}}}' >/etc/containers/policy.json
echo 'registry = [{ location = "docker.io", blocked = true }]' >/etc/containers/registries.conf
echo "storage = { driver = 'overlay', graphroot = '$HOME/storage', runroot = '/run/storage' }" >/etc/containers/storage.conf
cat >/etc/containers/containers.conf <<'SETTINGS'
containers = { cgroups = "disabled", log_driver = "k8s-file", default_ulimits = ["nofile=16384:16384", "nproc=4096:4096"] }
network = { network_backend = "netavark" }
engine = { cgroup_manager = "cgroupfs", events_logger = "file", pull_policy = "never", runtime = "crun", runtimes = { crun = ["/run/bin/crun"] } }
SETTINGS

python3 -u testing/packages/containers.py "$release" "$target/packages" "${@:2}"
