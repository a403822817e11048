#!/usr/bin/env bash
# Replaces the instance of one metadata node, to give it a new image, version, instance type or settings. The node keeps its
# volume and its DNS name. To update the cluster, run the script for nodes 1, 2 and 3 in turn. It starts, and succeeds,
# only if every voter is reachable and up to date.
#
#   replace-metadata-node.sh NODE [TERRAFORM_PLAN_ARGUMENT…]
#
# NODE is 1, 2 or 3. Run the script in the root module of the cluster (environments/aws), with the same arguments as
# `terraform plan` (-var-file=…). It needs `terraform`, `jq` and `carnax`, and in CARNAX_ENDPOINT a single frontend that does
# not run on this node (docs/operate/deployment.md). A failed run can be repeated.
#
#   CARNAX_REPLACE_DEADLINE   time limit in seconds for the node to be up to date again (default: 1200)
set -euo pipefail

if [[ $# -lt 1 || ! $1 =~ ^[123]$ ]]; then
  sed -n '2,12s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
node=$1
shift
deadline=${CARNAX_REPLACE_DEADLINE:-1200}
# The maximum time since the last response of a voter to the leader.
heard_millis_max=2000

log() { printf '%s %s\n' "$(date -u +%H:%M:%S)" "$*" >&2; }
fail() { log "failed: $*"; exit 1; }

# Prints the cluster status of the leader, because only the leader knows the progress of the other nodes. If the frontend got the
# status from another node, leadership is transferred to that node.
leader_status() {
  local status responder
  for _ in 1 2 3 4 5; do
    status=$(carnax --output json cluster status) || return 1
    if jq -e '.metadata | .leader != null and .leader == .answered_by' <<<"$status" >/dev/null; then
      printf '%s\n' "$status"
      return 0
    fi
    responder=$(jq -r '.metadata.answered_by // empty' <<<"$status")
    [[ -n $responder ]] || return 1
    carnax cluster transfer-leader --to "$responder" >&2 || return 1
  done
  return 1
}

# Checks that all expected voters are reachable and have the log up to `applied`.
is_healthy() {
  local applied=$1
  jq -e --argjson applied "$applied" --argjson heard "$heard_millis_max" '
    .metadata as $m | [$m.nodes[] | select(.role == "voter")] as $voters
    | ($voters | length) >= $m.voters_wanted
      and ($voters | length) >= 3
      and all($voters[]; .node == $m.leader
        or (.last_heard_millis != null and .last_heard_millis <= $heard and .matched != null and .matched >= $applied))
  ' >/dev/null
}

# Waits up to $1 seconds until every voter has the current log of the leader.
wait_until_healthy() {
  local until=$((SECONDS + $1)) status applied=""
  while ((SECONDS < until)); do
    if status=$(leader_status); then
      applied=${applied:-$(jq '.metadata.applied' <<<"$status")}
      if is_healthy "$applied" <<<"$status"; then return 0; fi
    fi
    sleep 2
  done
  return 1
}

# Prints the Raft id of the voter at an address, or nothing.
voter_id() {
  carnax --output json cluster status |
    jq -r --arg address "$1" '[.metadata.nodes[] | select(.address == $address and .role == "voter") | .node] | max // empty'
}

address=$(terraform output -json metadata_addresses | jq -r --argjson index "$((node - 1))" '.[$index] // empty')
[[ -n $address ]] || fail "no address for metadata node $node in the Terraform outputs: run this script in environments/aws"
resource="module.metadata_cluster.aws_instance.node[\"$node\"]"

log "1/5 checking the cluster"
wait_until_healthy 60 || fail "cluster not healthy: three voters must be reachable and up to date"
id=$(voter_id "$address")
[[ -n $id ]] || fail "no voter has the address $address"

log "2/5 planning the replacement"
plan=$(mktemp)
trap 'rm -f "$plan"' EXIT
terraform plan -input=false -out="$plan" -replace="$resource" "$@" >&2
others=$(terraform show -json "$plan" | jq -r --arg node "$node" -f "$(dirname "${BASH_SOURCE[0]}")/unsafe-changes.jq")
[[ -z $others ]] || fail "the plan also stops another node, or deletes or shrinks a volume: $others"

log "3/5 transferring leadership"
for _ in $(seq 30); do
  leader=$(carnax --output json cluster status | jq -r '.metadata.leader // empty') || leader=""
  [[ -n $leader && $leader != "$id" ]] && break
  carnax cluster transfer-leader >&2 || true
  sleep 1
done
[[ -n $leader && $leader != "$id" ]] || fail "node $id is still the leader"

log "4/5 replacing node $node (id $id, $address)"
terraform apply -input=false "$plan" >&2

log "5/5 waiting until the node is up to date"
wait_until_healthy "$deadline" || fail "node not up to date after $deadline s: check its console output before you replace another node"
[[ $(voter_id "$address") == "$id" ]] || fail "unexpected node id at $address: the volume was not attached"
log "replaced node $node; the cluster is healthy"
