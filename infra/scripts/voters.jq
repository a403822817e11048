# Reads the status of the leader, for the decisions of replace-metadata-node.sh about the node at $address.
.metadata as $cluster
| [
    $cluster.nodes[]
    | select(.role == "voter")
    | .is_heard = (.node == $cluster.leader or (.last_heard_millis // infinite) <= 2000)
    | .is_current = (.node == $cluster.leader or (.is_heard and (.matched // -1) >= $applied))
  ] as $voters
| [$voters[] | select(.address == $address)] as $own
| [$voters[] | select(.address != $address)] as $others
| {
    id: ([$own[].node] | max),
    is_current: any($own[]; .is_current),
    # The voters that must catch up before the node may stop. A node that is silent, or has no vote, is not missed.
    awaited: (
      if any($own[]; .is_heard) and 2 * ([$others[] | select(.is_current)] | length) <= ($voters | length)
      then [$others[] | select(.is_current | not) | .address] | if . == [] then ["the nodes that have not joined"] else . end
      else []
      end
    )
  }
