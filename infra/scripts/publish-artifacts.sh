#!/usr/bin/env bash
# Uploads the binaries and their checksums to the bucket from which metadata nodes and frontends install them.
#
#   publish-artifacts.sh BUCKET VERSION ARCHITECTURE [FOLDER]      FOLDER contains the binaries (default: target/release)
set -euo pipefail

if [[ $# -lt 3 || $# -gt 4 ]]; then
  sed -n '2,4s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
bucket=$1 version=$2 architecture=$3 folder=${4:-target/release}
binaries=(carnax-metadata-node carnax-frontend carnax)

staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
for binary in "${binaries[@]}"; do
  actual=$("$(dirname "${BASH_SOURCE[0]}")/architecture.sh" "$folder/$binary")
  if [[ $actual != "$architecture" ]]; then
    echo "architecture mismatch of $folder/$binary: expected $architecture, actual $actual" >&2
    exit 1
  fi
  "$(dirname "${BASH_SOURCE[0]}")/glibc.sh" "$folder/$binary" >/dev/null
  install -m 0755 "$folder/$binary" "$staging/$binary"
done
# macOS has only shasum.
checksum=(sha256sum)
command -v sha256sum >/dev/null || checksum=(shasum -a 256)
(cd "$staging" && "${checksum[@]}" "${binaries[@]}" >SHA256SUMS)

# The checksums are uploaded last: a machine that starts earlier finds none and retries.
destination=s3://$bucket/artifacts/$version/$architecture
aws s3 cp --only-show-errors --recursive --exclude SHA256SUMS "$staging" "$destination"
aws s3 cp --only-show-errors "$staging/SHA256SUMS" "$destination/SHA256SUMS"
echo "published $destination"
