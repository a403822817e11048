"""Requests of administration tools for producers, replicas, ACLs, quotas, credentials and transactions."""

from batches import batch
from builders import only, produce
from scenarios.produce import new_producer
from session import Request, Session, scenario

COORDINATOR_NOT_READY = {14, 15, 16}


@scenario
def producers(s: Session) -> None:
    topic, producer = s.topic(partitions=2), new_producer(s)
    s.alias(producer, "producer")
    s.call(produce(topic, batch(3, producer=(producer, 2, 0))))
    topics = [{"name": name, "partition_indexes": [0, 1, 2]} for name in [topic, s.name("unknown"), "a b"]]
    s.check("known and unknown", Request("DescribeProducers", 0, topics=topics))


@scenario
def replicas(s: Session) -> None:
    topic, unknown = s.topic(), s.name("unknown")
    partitions = [{"topic": topic, "partitions": [0, 1]}, {"topic": unknown, "partitions": [0]}]
    for version in range(3):
        s.check(f"election v{version}", Request("ElectLeaders", version, topic_partitions=partitions))
    s.check("unclean election", Request("ElectLeaders", 2, election_type=1, topic_partitions=partitions))
    response = s.call(Request("ElectLeaders", 2, topic_partitions=None))
    s.keep("election in all partitions", only(response, "replica_election_results", "topic", s.prefix))
    for step, brokers in {"cancellation": None, "reassignment": [s.normalizer.broker]}.items():
        topics = [{"name": name, "partitions": [{"replicas": brokers}]} for name in [topic, unknown]]
        s.check(step, Request("AlterPartitionReassignments", 0, topics=topics))
    s.check("other directory", Request("AlterReplicaLogDirs", 2, dirs=[{"path": "/other", "topics": [{"name": topic, "partitions": [0]}]}]))


@scenario
def access(s: Session) -> None:
    rule = {"operation": 3, "permission_type": 3}
    creation = {"resource_type": 2, "resource_name": "t", "principal": "User:alice", "host": "*", **rule}
    deletion = {"resource_type_filter": 2, "resource_name_filter": "t", "principal_filter": None, "host_filter": None, **rule}
    for version in [1, 3]:
        s.check(f"create ACLs v{version}", Request("CreateAcls", version, creations=[creation]))
        s.check(f"delete ACLs v{version}", Request("DeleteAcls", version, filters=[deletion]))
    quota = {"entity": [{"entity_type": "user", "entity_name": "alice"}], "ops": [{"key": "producer_byte_rate", "value": 1000.0}]}
    s.check("change a quota", Request("AlterClientQuotas", 1, entries=[quota], validate_only=True))
    s.check("describe credentials", Request("DescribeUserScramCredentials", 0, users=[{"name": "alice"}]))
    s.check("delete credentials", Request("AlterUserScramCredentials", 0, deletions=[{"name": "alice", "mechanism": 1}]))


@scenario
def resources(s: Session) -> None:
    s.topic()
    for version, kinds in [(0, []), (1, []), (1, [2]), (1, [32]), (1, [3])]:
        response = s.call(Request("ListConfigResources", version, resource_types=kinds))
        s.keep(f"v{version}, types {kinds}", only(response, "config_resources", "resource_name", s.prefix))
    s.check("quorum of another topic", Request("DescribeQuorum", 0, topics=[{"topic_name": "t", "partitions": [{}]}]))


@scenario
def transactions(s: Session) -> None:
    topic, name = s.topic(), s.name("x")
    for version in [1, 3]:
        request = Request("FindCoordinator", version, key_type=1, key=name)
        s.keep(f"coordinator v{version}", s.until(request, lambda response: response["error_code"] not in COORDINATOR_NOT_READY))
    request = Request("DescribeTransactions", 0, transactional_ids=[name])
    s.keep("describe", s.until(request, lambda response: response["transaction_states"][0]["error_code"] not in COORDINATOR_NOT_READY))
    request = Request("ListTransactions", 0, state_filters=["Ongoing", "x"], producer_id_filters=[10**9])
    s.keep("list", s.until(request, lambda response: response["error_code"] not in COORDINATOR_NOT_READY))
    s.check("add offsets", Request("AddOffsetsToTxn", 3, transactional_id=name, group_id=s.name("g")))
    topics = [{"name": topic, "partitions": [0]}]
    s.check("add partitions", Request("AddPartitionsToTxn", 3, v3_and_below_transactional_id=name, v3_and_below_topics=topics))
    offsets = [{"name": topic, "partitions": [{"committed_offset": 1}]}]
    s.check("commit offsets", Request("TxnOffsetCommit", 3, transactional_id=name, group_id=s.name("g"), topics=offsets))
    s.check("end", Request("EndTxn", 3, transactional_id=name))
    s.check("producer id", Request("InitProducerId", transactional_id=name, transaction_timeout_ms=10_000))
