#!/usr/bin/env bash
# Writes the test data of a release: `write.sh CARNAX DIR`, with the `carnax` binary of that release and a new folder.
# `DIR/data.tar.gz` is the folder of `carnax dev`; `DIR/answers.ndjson` has requests with the responses of that release.
# Needs the Python package confluent-kafka. The server is killed at the end.
set -euo pipefail

carnax=$(realpath "$1")
mkdir "$2"
out=$(realpath "$2")
scratch=$(mktemp -d)
# Not a secret: the data is public.
export CARNAX_ADMIN_TOKEN=carnax_ops_0000000000000000000000000000000000000000
export CARNAX_TOKEN=$CARNAX_ADMIN_TOKEN

"$carnax" dev --dir "$scratch/data" --listen 127.0.0.1:0 --kafka-listen 127.0.0.1:0 >"$scratch/greeting" 2>"$scratch/log" &
dev=$!
trap 'kill "$dev" 2>/dev/null || true; rm -rf "$scratch"' EXIT
until grep -qs CARNAX_ENDPOINT "$scratch/greeting"; do
  kill -0 "$dev"
  sleep 0.1
done
CARNAX_ENDPOINT=$(sed -n 's/^export CARNAX_ENDPOINT=//p' "$scratch/greeting")
export CARNAX_ENDPOINT
until "$carnax" cluster status >/dev/null 2>&1; do
  kill -0 "$dev"
  sleep 0.1
done

call() {
  local method=$1 path=$2 body=${3:-} key=${4:-}
  curl --silent --show-error --fail-with-body --request "$method" "$CARNAX_ENDPOINT$path" ${body:+--data "$body"} \
    --header "authorization: Bearer $CARNAX_TOKEN" --header "content-type: application/json" ${key:+--header "idempotency-key: $key"}
}

change() {
  call "$@" >>"$scratch/log"
}

# Writes one line per request, with its response. FILTER removes what depends on the time or the folder.
record() {
  local answer
  answer=$(call "$@")
  [[ -z ${FILTER:-} ]] || answer=$(jq --compact-output "$FILTER" <<<"$answer")
  printf '{"method":"%s","path":"%s","body":%s,"key":"%s","answer":%s}\n' "$1" "$2" "${3:-null}" "${4:-}" "$answer" >>"$out/answers.ndjson"
}

has_finished() {
  call GET /v1/cluster/maintenance |
    jq --exit-status --arg job "$1" '.jobs[] | select(.job == $job and .last_success != null and .due_since == null and .backlog == 0)' >/dev/null
}

# With small limits, a few records are enough for merged objects, manifest pages and key compaction.
"$carnax" cluster settings merge.slices=4 merge.bytes=1000 page.slices=2 compact.interval.ms=1000 delete.grace.ms=1000 >/dev/null

change PUT /v1/topics/codecs '{"partitions":1,"config":{"retention.ms":"-1"}}'
for codec in none gzip snappy lz4 zstd; do
  seq -f "$codec: line %g of twenty, which are alike" 20 |
    "$carnax" produce codecs --compression "$codec" --producer-id "writer-$codec" >>"$scratch/log" 2>&1
done

change PUT /v1/topics/bytes '{"partitions":1,"config":{"retention.ms":"-1","message.timestamp.type":"LogAppendTime"}}'
change POST '/v1/topics/bytes/records?encoding=base64' \
  '{"records":[{"key":"AP8Q","value":"AAECAwT/","headers":[["h","AA=="],["h",null]]},{"value":""},{"key":"","value":null}]}'
change PUT /v1/topics/bytes/partitions/0/fencing-token '{"token":"owner-1"}'

change PUT /v1/topics/table \
  '{"partitions":2,"config":{"cleanup.policy":"compact","min.cleanable.dirty.ratio":"0.01","delete.retention.ms":"3153600000000"}}'
for number in $(seq 40); do
  change POST /v1/topics/table/records '{"records":[{"key":"k'"$((number % 7))"'","value":"'"$number"'"}]}'
done
change POST /v1/topics/table/records '{"records":[{"key":"k3","value":null}]}'

change PUT /v1/topics/many '{"partitions":1,"config":{"retention.ms":"-1"}}'
for number in $(seq 60); do
  change POST /v1/topics/many/records '{"records":[{"key":"'"$number"'","value":"'"$number"': one record in its segment"}]}'
done
change DELETE '/v1/topics/many/partitions/0/records?before=5'
# A duplicate must have the same bytes. The test writes JSON without spaces and with sorted names.
unit='{"records":[{"partition":0,"topic":"codecs","value":"once"},{"partition":0,"topic":"many","value":"once"}]}'
change POST /v1/append "$unit" order-1

"$carnax" group commit billing codecs/0=70 many/0=9 >/dev/null
"$carnax" token create --description reader --grant 'read:topic/codecs' >/dev/null 2>&1

for topic in kafka paid jobs dead; do
  change PUT "/v1/topics/$topic" '{"partitions":1,"config":{"retention.ms":"-1"}}'
done
python3 - "$(sed -n 's/^Kafka clients: bootstrap.servers=//p' "$scratch/log")" <<'PYTHON'
import os, sys
from confluent_kafka import Consumer, Producer

login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "token", "sasl.password": os.environ["CARNAX_TOKEN"]}
settings = {"bootstrap.servers": sys.argv[1], **login}
producer = Producer({**settings, "enable.idempotence": True})
for number in range(10):
    producer.produce("kafka", str(number), headers=[("h", "v")])
assert producer.flush(60) == 0
for protocol in ["classic", "consumer"]:
    consumer = Consumer({**settings, "group.id": protocol, "group.protocol": protocol, "auto.offset.reset": "earliest"})
    consumer.subscribe(["kafka"])
    assert len(consumer.consume(7, 60)) == 7
    consumer.close()
payer = Producer({**settings, "transactional.id": "payer", "transaction.timeout.ms": 3_600_000})
payer.init_transactions()
for value, end in [("first", payer.commit_transaction), ("aborted", payer.abort_transaction), ("last", payer.commit_transaction), ("open", payer.flush)]:
    payer.begin_transaction()
    payer.produce("paid", value)
    assert payer.flush(60) == 0
    end()
os._exit(0)
PYTHON

# One message each is acknowledged, dead, leased and waiting.
change POST /v1/topics/jobs/records '{"records":[{"value":"a"},{"value":"b"},{"value":"c"},{"value":"d"}]}'
change PUT /v1/queues/work '{"topics":["jobs"],"start":"earliest","config":{"dead.letter.topic":"dead"}}'
settlement=$(call POST /v1/queues/work/receive '{"max":3,"lease_ms":3600000}' | jq '.messages | {ack: [.[0].receipt], reject: [.[1].receipt]}')
change POST /v1/queues/work/settle "$settlement"
change GET '/v1/topics/dead/partitions/0/records?offset=0&wait_ms=20000'

change POST /registry/subjects/orders-value/versions \
  "$(jq --null-input '{schema: {type: "record", name: "Order", fields: [{name: "item", type: "string"}]} | tojson}')"
change PUT /v1/topics/orders '{"partitions":1,"config":{"retention.ms":"-1","table.mode":"columns"}}'
change POST '/v1/topics/orders/records?encoding=schema' '{"records":[{"value":{"item":"belt"}},{"value":{"item":"hat"}}]}'
change GET /iceberg/v1/namespaces/topics/tables/orders

change PUT /v1/topics/changes '{"partitions":1,"config":{"retention.ms":"-1","table.mode":"cdc"}}'
change POST /v1/topics/changes/records "$(jq --null-input '{records: [[1, 10, "c"], [2, 20, "c"], [1, 11, "u"]] | map({
  key: {id: .[0]} | tojson, value: {before: null, after: {id: .[0], total: .[1]}, source: {}, op: .[2]} | tojson})}')"
change GET /iceberg/v1/namespaces/topics/tables/changes

for topic in later people mistake; do
  change PUT "/v1/topics/$topic" '{"partitions":1,"config":{"retention.ms":"-1"}}'
done
change PUT /v1/queues/reminders '{"topics":["later"]}'
change POST /v1/topics/later/records '{"records":[{"value":"tomorrow","deliver_at":'"$((($(date +%s) + 86400) * 1000))"'}]}'
change POST /v1/queues/reminders/receive '{}'
change POST /v1/topics/people/records '{"records":[{"key":"erased","value":"a"},{"key":"kept","value":"b"}]}'
"$carnax" topic erase people --key erased </dev/null >>"$scratch/log"
change POST /v1/topics/mistake/records '{"records":[{"value":"recoverable"}]}'
change DELETE /v1/topics/mistake
"$carnax" user set billing --password-stdin <<<"a password of public test data" >>"$scratch/log"
"$carnax" acl add User:billing 'read:topic/codecs' >>"$scratch/log"
"$carnax" principal disable User:ann --reason 'laptop stolen' >/dev/null

# Of two scheduled jobs with once keys, one is cancelled and one is moved.
for key in cancelled moved; do
  change POST "/v1/topics/later/records?once=$key" '{"records":[{"value":"'"$key"'","deliver_at":'"$((($(date +%s) + 7200) * 1000))"'}]}'
done
later=$(call GET /v1/topics/later | jq --raw-output .topic_id)
"$carnax" queue cancel reminders "$later-0-1" >>"$scratch/log"
"$carnax" queue reschedule reminders "$later-0-2" --at 3d >>"$scratch/log"

# Of three jobs with once keys, one has a dead letter, one is redriven from its letter, and one has ended with its key.
for topic in mail mail-dead urgent-mail; do
  change PUT "/v1/topics/$topic" '{"partitions":1,"config":{"retention.ms":"-1"}}'
done
change PUT /v1/queues/mailer '{"topics":["mail"],"config":{"dead.letter.topic":"mail-dead"}}'
for query in dead 'redriven&once_ms=0' 'ended&once_ms=0'; do
  change POST "/v1/topics/mail/records?once=$query" '{"records":[{"value":"'"${query%&*}"'"}]}'
done
settlement=$(call POST /v1/queues/mailer/receive '{"max":3}' | jq '.messages | {reject: [.[0].receipt, .[1].receipt], ack: [.[2].receipt]}')
change POST /v1/queues/mailer/settle "$settlement"
for offset in 0 1; do
  change GET "/v1/topics/mail-dead/partitions/0/records?offset=$offset&wait_ms=20000"
done
mail=$(call GET /v1/topics/mail | jq --raw-output .topic_id)
"$carnax" queue redrive mailer --message "$mail-0-1" >>"$scratch/log"
# The queue keeps its default topic.
change PUT /v1/queues/mailer '{"topics":["mail","urgent-mail"],"config":{"dead.letter.topic":"mail-dead"}}'

# A temporary producer writes to a topic that is then deleted, and returns under another name.
change PUT /v1/topics/gone '{"partitions":1,"config":{"retention.ms":"-1"}}'
"$carnax" produce gone <<<"recovered" >>"$scratch/log" 2>&1
change DELETE /v1/topics/gone
"$carnax" topic undelete gone --as returned </dev/null >>"$scratch/log"

# The key index of this table has hashes that include the partition.
change PUT /v1/topics/stock '{"partitions":2,"config":{"cleanup.policy":"compact","table.mode":"columns"}}'
change POST /v1/topics/stock/records "$(jq --null-input '{records: [range(8) | {key: "1000\(. % 6)", value: {count: .} | tojson}]}')"
change GET /iceberg/v1/namespaces/topics/tables/stock

# The limits hold two of three jobs back. The one that has started has ended its once key.
change PUT /v1/topics/hooks '{"partitions":4,"config":{"retention.ms":"-1","key.placement.enforced":"true"}}'
change PUT /v1/queues/caller '{"topics":["hooks"],"config":{"rate.max":"1","rate.period.ms":"86400000","partition.concurrency.max":"5"}}'
for tenant in 0 1 2; do
  change POST "/v1/topics/hooks/records?once=hook-$tenant&once_until=start" '{"records":[{"key":"tenant-'"$tenant"'","value":"hook"}]}'
  ((tenant > 0)) || change POST /v1/queues/caller/receive '{"lease_ms":3600000}'
done

# The key belongs in partition 3, and also has a value in another one.
change PUT /v1/topics/strays '{"partitions":4,"config":{"retention.ms":"-1"}}'
change POST /v1/topics/strays/records '{"records":[{"key":"tenant-1","value":"stray","partition":0}]}'
change POST /v1/topics/strays/records '{"records":[{"key":"tenant-1","value":"newer"}]}'

insert_invoice() {
  change POST /v1/topics/invoices/records "$(jq '{records: [{key: {id} | tojson, value: {before: null, after: ., op: "c", source: {
    connector: "postgresql", schema: "public", table: "invoices", sequence: ["\(.id)", "\(.id)"] | tojson}} | tojson}]}' <<<"$1")"
  change GET /iceberg/v1/namespaces/topics/tables/invoices
}

# The first declared migration has run, and the second has not.
change PUT /v1/topics/invoices '{"partitions":1,"config":{"retention.ms":"-1","table.mode":"cdc"}}'
insert_invoice '{"id":1,"total":10}'
"$carnax" table migrate invoices --renamed total amount >>"$scratch/log"
insert_invoice '{"id":2,"amount":20}'
"$carnax" table migrate invoices --default archived false --null coupon >>"$scratch/log"

"$carnax" cluster settings cluster.name=sample inline.bytes.per.second=1000000 >/dev/null

for job in merge compact_keys page_out collect_dead; do
  until has_finished "$job"; do sleep 0.2; done
done

change PUT /v1/topics/small '{"partitions":1,"config":{"retention.ms":"-1","append.durability":"quorum"}}'
change POST /v1/topics/small/records '{"records":[{"value":"small"}]}'

for topic in codecs bytes table many kafka small paid orders changes hooks; do
  record GET "/v1/topics/$topic"
done
for partition in codecs/partitions/0 bytes/partitions/0 table/partitions/{0,1} many/partitions/0 {kafka,small,paid,dead,later,people,returned}/partitions/0; do
  record GET "/v1/topics/$partition/records?at=earliest&max_records=1000&encoding=base64"
done
record GET /v1/topics/bytes/partitions/0/fencing-token
record GET /v1/groups/billing
record GET '/v1/groups/billing/offsets?limit=100'
record GET /v1/groups/classic/offsets
record GET /v1/groups/consumer/offsets
record GET /v1/producers/writer-zstd
# jq would round the producer id.
FILTER='del(.open_ms, .producer_id)' record GET /v1/transactions/payer
FILTER='del(.oldest_age_ms)' record GET /v1/queues/work
record GET /registry/subjects/orders-value/versions/1
record GET '/v1/topics/orders/partitions/0/records?at=earliest&encoding=schema'
for table in orders changes stock invoices; do
  FILTER='{metadata: .metadata | {"table-uuid", schemas, snapshots: [.snapshots[] | {summary}]}}' \
    record GET "/iceberg/v1/namespaces/topics/tables/$table"
done
record GET '/v1/queues/reminders/messages?state=scheduled'
for offset in 1 2; do
  record GET "/v1/queues/reminders/messages/$later-0-$offset"
done
record POST '/v1/topics/later/records?once=moved' '{"records":[{"value":"a duplicate"}]}'
# Its status depends on the recent calls of workers, which are not stored.
FILTER='del(.oldest_age_ms, .status)' record GET /v1/queues/mailer
record GET '/v1/queues/mailer/messages?state=dead'
for offset in 0 1 2; do
  record GET "/v1/queues/mailer/messages/$mail-0-$offset"
done
for key in dead redriven ended; do
  record GET "/v1/queues/mailer/messages?once=$key"
done
for key in dead redriven; do
  record POST "/v1/topics/mail/records?once=$key" '{"records":[{"value":"a duplicate"}]}'
done
FILTER='del(.oldest_age_ms, .status)' record GET /v1/queues/caller
record POST /v1/queues/caller/receive '{}'
for tenant in 0 1 2; do
  record GET "/v1/queues/caller/messages?once=hook-$tenant"
done
record POST '/v1/topics/hooks/records?once=hook-1&once_until=start' '{"records":[{"key":"tenant-1","value":"a duplicate"}]}'
for topic in hooks strays; do
  record GET "/v1/topics/$topic/key?key=tenant-1&at=latest"
done
record GET '/v1/topics/hooks/key?key=tenant-1'
FILTER='{columns, rows, condition, declared_columns}' record GET /v1/tables/invoices
record GET /v1/disabled-principals
record GET /v1/deleted-topics
record GET /v1/users
record GET /v1/acls
record GET /v1/tokens
record GET /v1/cluster/settings
# A duplicate: the response must have the first offsets.
record POST /v1/append "$unit" order-1

kill -KILL "$dev"
wait "$dev" 2>/dev/null || true
tar --create --gzip --file "$out/data.tar.gz" --directory "$scratch" --owner 0 --group 0 --sort name data
