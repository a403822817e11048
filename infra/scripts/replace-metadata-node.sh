#!/usr/bin/env bash
# Replaces the instance of one metadata node, to repair it or to give it a new image, version, instance type or settings. The node
# keeps its volume and its DNS name. To update the cluster, run the script for each node in turn, broken ones first. It refuses to
# stop a node that the majority of the voters needs.
#
#   replace-metadata-node.sh NODE [TERRAFORM_PLAN_ARGUMENT…]
#
# NODE is 1, 2 or 3. Run the script in the root module of the cluster (environments/aws), with the same arguments as
# `terraform plan` (-var-file=…). It needs `terraform`, `jq` and `carnax`, and in CARNAX_ENDPOINT a single frontend that does
# not run on this node (docs/operate/deployment.md). A failed run can be repeated.
#
#   CARNAX_REPLACE_WAIT       time limit in seconds for the other nodes to be up to date before the replacement (default: 60)
#   CARNAX_REPLACE_DEADLINE   time limit in seconds for the node to be up to date again (default: 1200)
set -euo pipefail

if [[ $# -lt 1 || ! $1 =~ ^[123]$ ]]; then
  sed -n '2,13s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
  exit 2
fi
node=$1
shift
scripts=$(dirname "${BASH_SOURCE[0]}")
wait_seconds=${CARNAX_REPLACE_WAIT:-60}
deadline=${CARNAX_REPLACE_DEADLINE:-1200}
# After this time without a leader, the cluster is down rather than in an election.
down_seconds=$((wait_seconds < 60 ? wait_seconds : 60))
# The time in which a new instance starts its node.
boot_seconds=$((deadline < 300 ? deadline : 300))
# The lowest feature level that nodes of this release serve.
floor=16

log() { printf '%s %s\n' "$(date -u +%H:%M:%S)" "$*" >&2; }
fail() { log "failed: $*"; exit 1; }

errors=$(mktemp)
plan=$(mktemp)
trap 'rm -f "$errors" "$plan"' EXIT

# Sets `state` to `led`, `down` or `unknown`. Only a frontend that works can say that the cluster is down.
# With `led`, `status` is that of the leader, which alone knows the progress of the other nodes. If the frontend got the status from
# another node, leadership is transferred to that node.
read_status() {
  state=unknown
  for _ in 1 2 3 4 5; do
    if ! status=$(carnax --output json cluster status 2>"$errors"); then
      # That command gives up before a function does.
      grep -q no_quorum "$errors" || carnax cluster settings --timeout=20 >/dev/null 2>>"$errors" || true
      if grep -q no_quorum "$errors"; then state=down; fi
      return
    fi
    state=$(jq -r '.metadata | if .leader == null then "down" elif .leader == .answered_by then "led" else "unknown" end' <<<"$status")
    [[ $state == unknown ]] || return 0
    carnax cluster transfer-leader --to "$(jq -r .metadata.answered_by <<<"$status")" >&2 2>"$errors" || return 0
  done
}

# Prints a result of voters.jq. A voter is up to date if it has the log up to `applied`.
voters() {
  jq --arg address "$address" --argjson applied "$applied" -f "$scripts/voters.jq" <<<"$status" | jq -r "$1"
}

# Below the floor, the new node would not catch up, or the cluster would stop serving its frontends.
check_level() {
  local level
  level=$(jq '.metadata.feature_level // empty' <<<"$status")
  [[ -z $level ]] || ((level >= floor)) ||
    fail "feature level too low for a rolling upgrade: $level, minimum $floor; see docs/operate/aws.md#new-versions, or repair the node with the script of its release"
}

# Fails unless the node can stop without harm within `wait_seconds`, or the cluster has been down for $1 seconds.
wait_until_harmless() {
  local until=$((SECONDS + wait_seconds)) down_since="" applied="" obstacle
  while :; do
    read_status
    [[ $state == down ]] || down_since=""
    case $state in
      led)
        check_level
        applied=${applied:-$(jq .metadata.applied <<<"$status")}
        id=$(voters '.id // empty')
        obstacle=$(voters '.awaited | join(", ")')
        [[ -n $obstacle ]] || return 0
        obstacle="the cluster would lose its majority without node $node: first start or replace $obstacle"
        ;;
      down)
        down_since=${down_since:-$SECONDS}
        ((SECONDS - down_since < $1)) || return 0
        ;;
      *) obstacle="no status of the cluster, so it may need node $node: $(cat "$errors")" ;;
    esac
    [[ $state == down ]] || ((SECONDS < until)) || fail "$obstacle"
    sleep 2
  done
}

# Waits until the node votes and is up to date. A cluster that was down can stay so until a further node is repaired.
wait_until_current() {
  local was_down=$1 started=$SECONDS applied=""
  while :; do
    read_status
    if [[ $state == led ]]; then
      applied=${applied:-$(jq .metadata.applied <<<"$status")}
      if [[ $(voters .is_current) == true ]]; then
        [[ -z $id || $(voters .id) == "$id" ]] || fail "unexpected node id at $address: the volume was not attached"
        log "replaced node $node; it is up to date"
        return
      fi
    elif [[ $state == down && $was_down == true ]] && ((SECONDS - started >= boot_seconds)); then
      log "replaced node $node; the cluster is still down: replace the next node"
      return
    fi
    ((SECONDS - started < deadline)) || fail "node not up to date after $deadline s: check its console output, and replace it again"
    sleep 2
  done
}

address=$(terraform output -json metadata_addresses | jq -r --argjson index "$((node - 1))" '.[$index] // empty')
[[ -n $address ]] || fail "no address for metadata node $node in the Terraform outputs: run this script in environments/aws"
resource="module.metadata_cluster.aws_instance.node[\"$node\"]"

log "1/5 checking the cluster"
id=""
wait_until_harmless "$down_seconds"
if [[ $state == down ]]; then
  log "the cluster has no leader, so the replacement interrupts nothing"
  down_seconds=0
fi

log "2/5 planning the replacement"
terraform plan -input=false -out="$plan" -replace="$resource" "$@" >&2
others=$(terraform show -json "$plan" | jq -r --arg node "$node" -f "$scripts/unsafe-changes.jq")
[[ -z $others ]] || fail "the plan also stops another node, or deletes or shrinks a volume: $others"

log "3/5 transferring leadership"
for attempt in $(seq 30); do
  # The cluster may have changed during the plan.
  wait_until_harmless "$down_seconds"
  [[ $state == led && $(jq .metadata.leader <<<"$status") == "$id" ]] || break
  ((attempt < 30)) || fail "node $id is still the leader"
  carnax cluster transfer-leader >&2 || true
  sleep 1
done

log "4/5 replacing node $node (id ${id:-unknown}, $address)"
terraform apply -input=false "$plan" >&2

log "5/5 waiting until the node is up to date"
if [[ $state == down ]]; then wait_until_current true; else wait_until_current false; fi
