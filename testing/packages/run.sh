#!/usr/bin/env bash
# Tries the files of infra/package/release.sh as a user would, outside this folder: the archive, the wheels and the TypeScript client.
# It also runs on macOS.
#
#   testing/packages/run.sh FOLDER
set -euo pipefail

cd "$1"
system=linux checksum=(sha256sum)
[[ $(uname) != Darwin ]] || system=macos checksum=(shasum -a 256)
"${checksum[@]}" -c SHA256SUMS
packages=$PWD
scratch=$(mktemp -d)
cd "$scratch"

server=
finish() {
  [[ -z $server ]] || kill "$server" 2>/dev/null || true
  wait
  rm -rf "$scratch"
}
trap finish EXIT

tar -xzf "$packages"/carnax-*-$system.tar.gz --strip-components 1
./carnax demo
./carnax-frontend --version
./carnax-metadata-node --version
./carnax-deploy --help >/dev/null
grep -q '^imbl .*: MPL-2.0.*https://' NOTICES.txt
grep -q 'Mozilla Public License Version 2.0' NOTICES.txt

python3 -m venv program
program/bin/pip install --quiet --no-index "$packages"/carnax_server-*"$system"*.whl
program/bin/carnax --version

client=$(compgen -G "$packages/carnax-typescript-*.tgz" || true)
if [[ -z $client ]]; then
  echo "left out: the clients, which were not packaged"
  exit
fi
./carnax dev --dir data --listen 127.0.0.1:0 --kafka-listen 127.0.0.1:0 >greeting 2>log &
server=$!
until CARNAX_ENDPOINT=$(grep -som 1 'http://[0-9.:]*' greeting); do
  kill -0 "$server" || { cat log && exit 1; }
  sleep 0.1
done
export CARNAX_ENDPOINT

mkdir project
cd project
npm init --yes >npm.log
npm install --no-audit --no-fund --loglevel error "$client"
cat >tail.mjs <<'SCRIPT'
import { Carnax } from 'carnax';

const topic = new Carnax().topic('packages');
await topic.create({ partitions: 1 });
// The reader starts first, and receives the record when it is written.
const records = topic.read({ follow: true })[Symbol.asyncIterator]();
const next = records.next();
await topic.append({ key: 'tar', value: { installed: true } });
const { value: record } = await next;
if (record.key !== 'tar' || record.value.installed !== true) throw new Error(`unexpected record: ${JSON.stringify(record)}`);
await records.return();
console.log('The TypeScript client wrote a record and received it.');
SCRIPT
timeout 60 node tail.mjs

python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check "$packages"/carnax-*.whl
venv/bin/python -c 'import carnax; assert next(carnax.Carnax().topic("packages").read()).value == {"installed": True}'
echo "The Python client read it."
