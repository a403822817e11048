#!/usr/bin/env bash
# Writes the settings and certificates of a cluster on your own machines: a folder for each host, to copy to /etc/carnax.
#
#   carnax-configure-cluster FOLDER NODES FRONTENDS
#
# For example, with the bucket `carnax` on an S3 server:
#
#   export CARNAX_OBJECT_STORE=s3://carnax/prod CARNAX_S3_PATH_STYLE=true AWS_ENDPOINT_URL_S3=https://s3.example.com
#   export AWS_REGION=us-east-1 AWS_ACCESS_KEY_ID=… AWS_SECRET_ACCESS_KEY=…
#   carnax-configure-cluster prod node-1,node-2,node-3 frontend-1,frontend-2
#
# For gs:// and az://, the GOOGLE_… and AZURE_… variables of the store are copied instead.
#
# Hosts are names or IPv4 addresses, as all machines and clients see them. A host may be in both lists. Repeat the command to add hosts or to
# renew the certificates, which are valid for a year: the CA, the administrator's token and the name of the cluster stay the same. The name
# in the certificates is that of the folder, or CARNAX_TLS_CLUSTER.
#
# With CARNAX_LOW_LATENCY=true, new topics get append.durability=quorum, and each frontend sends up to 2 MiB per second of small appends to
# the metadata nodes. A folder keeps this choice.
set -euo pipefail
umask 077

OBJECT_STORE_SETTINGS=(CARNAX_OBJECT_STORE CARNAX_S3_PATH_STYLE AWS_ENDPOINT_URL_S3 AWS_REGION AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
  AWS_ENDPOINT_URL AWS_DEFAULT_REGION AWS_SESSION_TOKEN)
# Other variables with these prefixes can be the secrets of other services.
# shellcheck disable=SC2206 # Without quotes, an empty list of names is no word in any version of bash.
case ${CARNAX_OBJECT_STORE:-} in
  az://*) OBJECT_STORE_SETTINGS+=(${!AZURE_STORAGE_*} ${!AZURE_MSI_*}
    AZURE_{CLIENT_ID,CLIENT_SECRET,TENANT_ID,OBJECT_ID,AUTHORITY_HOST,ENDPOINT,FEDERATED_TOKEN_FILE,USE_AZURE_CLI}) ;;
  gs://*) OBJECT_STORE_SETTINGS+=(GOOGLE_{BASE_URL,BEARER_TOKEN,APPLICATION_CREDENTIALS} ${!GOOGLE_SERVICE_ACCOUNT*}) ;;
esac
CA_DAYS=3650
CERTIFICATE_DAYS=365

fail() {
  echo "carnax-configure-cluster: $*" >&2
  exit 1
}

# Prints the settings for the object store that are set here. Files with keys are copied to the folder of the host.
object_store() {
  local target=$1 name value
  for name in "${OBJECT_STORE_SETTINGS[@]}"; do
    value=${!name:-}
    if [[ -n $value && $name =~ ^GOOGLE_(APPLICATION_CREDENTIALS|SERVICE_ACCOUNT|SERVICE_ACCOUNT_PATH)$ ]]; then
      install -m 0600 "$value" "$target/$name.json" || fail "invalid $name: cannot read $value"
      value=/etc/carnax/$name.json
    fi
    [[ $value != *[[:space:]\"\'\\]* ]] || fail "invalid $name: spaces, quotes and backslashes are not supported"
    [[ -z $value ]] || echo "$name=$value"
  done
}

read_hosts() {
  local host
  IFS=, read -ra hosts <<<"$1"
  [[ -n $1 ]] || fail "no hosts: expected a list such as node-1,node-2,node-3"
  for host in "${hosts[@]}"; do
    [[ $host =~ ^[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$ ]] || fail "invalid host '$host': expected a name or an IPv4 address, without a port"
  done
}

# Running servers accept only certificates with the name of their cluster, so an existing folder keeps the name in its settings.
cluster_name() {
  local name
  name=$(sed -n 's/^CARNAX_TLS_CLUSTER=//p' "$folder"/*/metadata-node.env 2>/dev/null | head -n 1) || true
  if [[ -z $name && -e $folder/ca.pem ]]; then
    name=$(openssl x509 -in "$folder/ca.pem" -noout -subject | sed -n 's/.*CN *= *carnax //p')
  elif [[ -z $name ]]; then
    name=$(basename "$folder" | tr '[:upper:]' '[:lower:]')
  fi
  [[ $name =~ ^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$ ]] || name=carnax
  echo "$name"
}

had_low_latency() {
  grep -qsx CARNAX_TOPIC_DEFAULT_DURABILITY=quorum "$folder"/*/metadata-node.env && echo true || echo false
}

# Creates an elliptic curve key, and a certificate or a request for one, with the arguments for `openssl req`.
# It relies on no default: LibreSSL, the `openssl` of macOS, would not name the curve, and would not mark the CA as one.
request() {
  printf '%s\n' '[req]' distinguished_name=name x509_extensions=ca '[name]' '[ca]' basicConstraints=critical,CA:TRUE \
    keyUsage=critical,keyCertSign,cRLSign subjectKeyIdentifier=hash >"$scratch/config"
  openssl req -config "$scratch/config" -newkey ec -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:named_curve -sha256 -nodes "$@" \
    2>"$scratch/openssl" || fail "openssl failed: $(cat "$scratch/openssl")"
}

# Issues FILE.pem and FILE.key with these alternative names.
issue() {
  local file=$1 names=$2
  request -new -subj "/CN=carnax" -keyout "$file.key" -out "$scratch/request"
  printf 'subjectAltName=%s\nextendedKeyUsage=serverAuth,clientAuth\nauthorityKeyIdentifier=keyid\n' "$names" >"$scratch/extensions"
  openssl x509 -req -sha256 -in "$scratch/request" -CA "$folder/ca.pem" -CAkey "$folder/ca.key" -set_serial "0x$(openssl rand -hex 16)" \
    -days "$CERTIFICATE_DAYS" -extfile "$scratch/extensions" -out "$file.pem" 2>"$scratch/openssl" || fail "openssl failed: $(cat "$scratch/openssl")"
}

# Settings for TLS between the servers.
tls() {
  printf 'CARNAX_TLS_%s\n' "CERT=/etc/carnax/$1.pem" "KEY=/etc/carnax/$1.key" CA=/etc/carnax/ca.pem "CLUSTER=$cluster"
}

configure_node() {
  local host=$1 target=$folder/$1
  mkdir -p "$target"
  cp "$folder/ca.pem" "$folder/admin-token" "$target/"
  issue "$target/node" "DNS:node.$cluster.carnax.internal"
  cat >"$target/metadata-node.env" <<SETTINGS
CARNAX_NODE_LISTEN=0.0.0.0:7001
CARNAX_NODE_ADVERTISE=$host:7001
CARNAX_NODE_DIR=/var/lib/carnax/metadata
CARNAX_BOOTSTRAP=$addresses
CARNAX_ADMIN_TOKEN_FILE=/etc/carnax/admin-token
$(object_store "$target")
$(tls node)
SETTINGS
  [[ $low_latency == false ]] || echo CARNAX_TOPIC_DEFAULT_DURABILITY=quorum >>"$target/metadata-node.env"
}

configure_frontend() {
  local host=$1 target=$folder/$1 kind=DNS
  mkdir -p "$target"
  cp "$folder/ca.pem" "$target/"
  [[ $host =~ ^[0-9.]+$ ]] && kind=IP
  issue "$target/frontend" "DNS:frontend.$cluster.carnax.internal"
  issue "$target/site" "$kind:$host"
  cat >"$target/frontend.env" <<SETTINGS
CARNAX_LISTEN=0.0.0.0:8080
CARNAX_HTTPS_CERT=/etc/carnax/site.pem
CARNAX_HTTPS_KEY=/etc/carnax/site.key
CARNAX_KAFKA_LISTEN=0.0.0.0:9092
CARNAX_KAFKA_ADVERTISE=$host:9092
CARNAX_METADATA=$addresses
$(object_store "$target")
$(tls frontend)
MALLOC_MMAP_THRESHOLD_=1048576
MALLOC_TRIM_THRESHOLD_=4194304
SETTINGS
  [[ $low_latency == false ]] || echo CARNAX_INLINE_BYTES_PER_SECOND=2MiB >>"$target/frontend.env"
}

if [[ $# -ne 3 ]]; then
  sed -n '2,19s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
[[ -n ${CARNAX_OBJECT_STORE:-} ]] || fail "CARNAX_OBJECT_STORE is not set: expected a URL such as s3://carnax/prod"
folder=$1
cluster=${CARNAX_TLS_CLUSTER:-$(cluster_name)}
low_latency=${CARNAX_LOW_LATENCY:-$(had_low_latency)}
[[ $low_latency == true || $low_latency == false ]] || fail "invalid CARNAX_LOW_LATENCY: expected true or false"
read_hosts "$3"
frontends=("${hosts[@]}")
read_hosts "$2"
nodes=("${hosts[@]}")
addresses=$(printf ',%s:7001' "${nodes[@]}")
addresses=${addresses:1}
for name in AWS_SESSION_TOKEN GOOGLE_BEARER_TOKEN; do
  [[ -z ${!name:-} ]] || echo "carnax-configure-cluster: warning: $name expires; servers need lasting credentials" >&2
done

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
object_store "$scratch" >/dev/null
mkdir -p "$folder"
[[ -e $folder/ca.key ]] || request -x509 -days "$CA_DAYS" -subj "/CN=carnax $cluster" -keyout "$folder/ca.key" -out "$folder/ca.pem"
[[ -e $folder/admin-token ]] || echo "carnax_ops_$(openssl rand -hex 32)" >"$folder/admin-token"
for host in "${nodes[@]}"; do configure_node "$host"; done
for host in "${frontends[@]}"; do configure_frontend "$host"; done

endpoints=$(printf ',https://%s:8080' "${frontends[@]}")
absolute=$(CDPATH='' cd -- "$folder" && pwd -P)
cat <<TEXT
The certificates of the metadata nodes are valid for node.$cluster.carnax.internal.
Copy each folder in $folder to /etc/carnax of its host. Keep $folder/ca.key offline. For the command line:

export CARNAX_ENDPOINT=${endpoints:1}
export CARNAX_CA_FILE=$absolute/ca.pem CARNAX_TOKEN_FILE=$absolute/admin-token
TEXT
