#!/usr/bin/env bash
# Installs a real S3 server into a folder, unless it is there: `testing/stores/install.sh minio|ceph FOLDER`.
set -euo pipefail
folder=$2
[[ ! -e $folder/installed ]] || exit 0
rm -rf "$folder"

case $1 in
  minio)
    micromamba create --quiet --yes --prefix "$folder" --override-channels --channel conda-forge minio-server
    ;;
  ceph)
    # Only unpacked, with the dependencies that this machine lacks: the installation would start servers.
    mkdir -p "$folder/packages"
    cd "$folder/packages"
    apt-get update --quiet=2
    apt-get install --simulate --reinstall --no-install-recommends ceph-base ceph-common ceph-mon ceph-osd radosgw |
      awk '/^Inst / { print $2 }' | xargs apt-get download --quiet=2
    for package in ./*.deb; do dpkg-deb --extract "$package" "$folder"; done
    ;;
esac
touch "$folder/installed"
