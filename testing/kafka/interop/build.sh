#!/usr/bin/env bash
# Lints and compiles the Java, Go and JavaScript programs of this folder, for the parts that install.sh has installed.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cd "$here/../../.."
clients=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}/ci-clients")

inputs=$(find "$here"/{build.sh,java,go,node} -type f && find "$clients" -maxdepth 2 -name installed)
version=$(sort <<<"$inputs" | xargs --delimiter '\n' stat --format '%n %y' | cksum)
[[ $(cat "$clients/built" 2>/dev/null) != "$version" ]] || exit 0

if [[ -f $clients/java/installed ]]; then
  rm -rf "$clients/java/classes"
  # The warnings about paths and class files concern the jars.
  javac -Xlint:all,-path,-classfile -Werror -proc:none -encoding UTF-8 -cp "$clients/java/3.9/*" -d "$clients/java/classes" "$here"/java/*.java
  javac -Xlint:all,-path,-classfile -Werror -proc:none -encoding UTF-8 -cp "$clients/java/classes:$clients/java/4.3/*" -d "$clients/java/classes" "$here"/java/share/*.java
  # The simple logger starts a second faster, and writes to the standard error.
  echo log4j2.loggerContextFactory=org.apache.logging.log4j.simple.SimpleLoggerContextFactory >"$clients/java/classes/log4j2.component.properties"
  printf 'org.apache.logging.log4j.simplelog.%s\n' level=WARN showdatetime=true >"$clients/java/classes/log4j2.simplelog.properties"
fi

if [[ -f $clients/go/installed ]]; then
  export GOROOT=$clients/go/usr/lib/go-1.24 GOPATH=$clients/go/usr/share/gocode GOCACHE=$clients/go/cache
  # Go first compiles its own library, which is faster without optimization.
  export GO111MODULE=off GOENV=off GOFLAGS="'-gcflags=all=-N -l -dwarf=false'" CGO_ENABLED=0
  "$GOROOT/bin/gofmt" -d "$here/go" | diff /dev/null -
  for program in sarama kafka-go; do
    "$GOROOT/bin/go" -C "$here/go/$program" vet
    "$GOROOT/bin/go" -C "$here/go/$program" build -o "$clients/go/$program"
  done
  rm -rf "$clients/go/old"
  cp -R "$here/go/sarama" "$clients/go/old"
  sed --in-place 's|github.com/IBM/|github.com/Shopify/|' "$clients"/go/old/*.go
  "$GOROOT/bin/go" -C "$clients/go/old" build -tags old -o "$clients/go/sarama-old"
fi

if [[ -f $clients/node/installed ]]; then
  cd "$here/node"
  NODE_PATH=$clients/node/node_modules "$clients/node/node_modules/.bin/eslint" --max-warnings 0 .
  "$clients/node/node_modules/.bin/prettier" --check --log-level warn --single-quote --arrow-parens avoid --print-width 120 .
fi
echo "$version" >"$clients/built"
