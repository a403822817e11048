"""One example of each Kafka request, with the ACLs that it needs. All resources have the same name."""

import dataclasses
import re
import struct

from callers import Exchange, call
from harness.kafka_protocol import Codec, Message

NAME = "guarded"
# For a topic, a group, the cluster and a transactional id.
AUTHORIZATION_ERRORS = {29, 30, 31, 53}
# The login, ApiVersions, DescribeCluster, and delegation tokens, which are disabled.
OPEN_KEYS = {17, 36, 18, 60, 38, 39, 40, 41}


@dataclasses.dataclass
class Request:
    api: str
    version: int
    needs: str
    values: Message

    @property
    def key(self) -> int:
        return Codec(self.api, self.version).key

    def is_refused(self, exchange: Exchange) -> bool:
        response = str(call(exchange, self.api, self.version, self.values))
        if self.api in ("ListGroups", "ListTransactions"):
            return NAME not in response
        return any(int(code) in AUTHORIZATION_ERRORS for code in re.findall(r"error_code': (\d+)", response))


@dataclasses.dataclass
class RawRequest:
    """kafka-python has no schemas for these."""

    api: str
    key: int
    version: int
    needs: str
    body: bytes
    # Of the error code, after the throttle time.
    position: int = 0

    def is_refused(self, exchange: Exchange) -> bool:
        response = exchange(struct.pack(">hhihb", self.key, self.version, 7, 0, 0) + self.body + b"\0")
        return struct.unpack_from(">h", response, 9 + self.position)[0] in AUTHORIZATION_ERRORS


TEXT = bytes([len(NAME) + 1]) + NAME.encode()
GROUP, ID = {"group_id": NAME}, {"transactional_id": NAME}
TOPICS: Message = {"topics": [{"name": NAME, "partitions": [{}]}]}
FETCHED: Message = {"topics": [{"topic": NAME, "partitions": [{}]}]}
INDEXES: Message = {"topics": [{"name": NAME, "partition_indexes": [0]}]}
NUMBERS = [{"name": NAME, "partitions": [0]}]
PRODUCED: Message = {"acks": -1, "topic_data": [{"name": NAME, "partition_data": [{}]}]}
JOIN = {"member_id": "m", "rebalance_timeout_ms": 1000, "subscribed_topic_names": [NAME], "topic_partitions": []}
CONFIGURED = {"topic": (2, NAME), "group": (32, NAME), "cluster": (4, "")}

REQUESTS: list[Request | RawRequest] = [
    Request("Produce", 9, "write:topic", PRODUCED),
    Request("Fetch", 12, "read:topic", FETCHED),
    Request("ListOffsets", 7, "describe:topic", TOPICS),
    Request("OffsetForLeaderEpoch", 4, "describe:topic", FETCHED),
    Request("Metadata", 9, "describe:topic", {"topics": [{"name": NAME}], "allow_auto_topic_creation": False}),
    Request("DescribeTopicPartitions", 0, "describe:topic", {"topics": [{"name": NAME}]}),
    Request("DescribeProducers", 0, "read:topic", INDEXES),
    Request("CreateTopics", 7, "create:topic", {"topics": [{"name": NAME}]}),
    Request("CreatePartitions", 3, "alter:topic", {"topics": [{"name": NAME}]}),
    Request("DeleteRecords", 2, "delete:topic", TOPICS),
    Request("DeleteTopics", 5, "delete:topic", {"topic_names": [NAME], "timeout_ms": 30_000}),
    *(
        Request(api, 1, f"{verb}_configs:{kind}", {"resources": [{"resource_type": code, "resource_name": name}]})
        for api, verb in [("DescribeConfigs", "describe"), ("AlterConfigs", "alter"), ("IncrementalAlterConfigs", "alter")]
        for kind, (code, name) in CONFIGURED.items()
    ),
    Request("FindCoordinator", 3, "describe:group", {"key": NAME}),
    *(Request(api, 2, "read:group", GROUP) for api in ["JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup"]),
    Request("ConsumerGroupHeartbeat", 1, "read:group read:topic", {**JOIN, "group_id": f"{NAME}-consumers"}),
    Request("OffsetCommit", 8, "read:group read:topic", GROUP | TOPICS),
    Request("OffsetFetch", 7, "describe:group describe:topic", GROUP | INDEXES),
    Request("OffsetDelete", 0, "delete:group read:topic", GROUP | TOPICS),
    Request("DescribeGroups", 5, "describe:group", {"groups": [NAME]}),
    Request("ConsumerGroupDescribe", 1, "describe:group", {"group_ids": [NAME]}),
    Request("ListGroups", 4, "describe:group", {}),
    Request("DeleteGroups", 2, "delete:group", {"groups_names": [NAME]}),
    RawRequest("ShareGroupHeartbeat", 76, 1, "read:group", TEXT * 2 + struct.pack(">ibb", -1, 0, 0)),
    RawRequest("ShareGroupDescribe", 77, 1, "describe:group", b"\2" + TEXT + b"\0", position=1),
    RawRequest("ShareFetch", 78, 1, "read:group", TEXT * 2 + struct.pack(">6ibb", 5, 0, 1, 1, 1, 1, 1, 1)),
    RawRequest("ShareAcknowledge", 79, 1, "read:group", TEXT * 2 + struct.pack(">ib", 5, 1)),
    RawRequest("DescribeShareGroupOffsets", 90, 0, "describe:group", b"\2" + TEXT + b"\1\0", position=2 + len(TEXT)),
    RawRequest("AlterShareGroupOffsets", 91, 0, "delete:group", TEXT + b"\1"),
    RawRequest("DeleteShareGroupOffsets", 92, 0, "delete:group", TEXT + b"\1"),
    Request("InitProducerId", 4, "write:topic", {"transactional_id": None}),
    Request("InitProducerId", 4, "write:transactional_id", ID),
    Request("FindCoordinator", 3, "describe:transactional_id", {"key": NAME, "key_type": 1}),
    Request("AddPartitionsToTxn", 3, "write:transactional_id write:topic", {"v3_and_below_transactional_id": NAME, "v3_and_below_topics": NUMBERS}),
    Request("AddOffsetsToTxn", 3, "write:transactional_id read:group", ID | GROUP),
    Request("TxnOffsetCommit", 3, "write:transactional_id read:group read:topic", ID | GROUP | TOPICS),
    Request("EndTxn", 3, "write:transactional_id", ID),
    Request("DescribeTransactions", 0, "describe:transactional_id", {"transactional_ids": [NAME]}),
    Request("ListTransactions", 0, "describe:transactional_id", {}),
    Request("DescribeLogDirs", 3, "describe:cluster", {}),
    Request("DescribeAcls", 3, "describe:cluster", {"resource_type_filter": 1, "operation": 1, "permission_type": 1}),
    *(Request(api, 0, "describe:cluster", {}) for api in ["DescribeQuorum", "ListPartitionReassignments", "DescribeUserScramCredentials"]),
    *(Request(api, 1, "describe_configs:cluster", {}) for api in ["DescribeClientQuotas", "ListConfigResources"]),
    *(Request(api, 1, "alter:cluster", {}) for api in ["ElectLeaders", "AlterPartitionReassignments", "UpdateFeatures"]),
    *(RawRequest(api, key, 0, "alter:cluster", b"") for api, key in [("UnregisterBroker", 64), ("AddRaftVoter", 80), ("RemoveRaftVoter", 81)]),
    Request("AlterReplicaLogDirs", 2, "alter:cluster", {"dirs": [{"topics": NUMBERS}]}),
    Request("AlterClientQuotas", 1, "alter_configs:cluster", {"entries": [{}]}),
    Request("CreateAcls", 3, "admin:cluster", {"creations": [{}]}),
    Request("DeleteAcls", 3, "admin:cluster", {"filters": [{}]}),
    Request("AlterUserScramCredentials", 0, "admin:cluster", {"deletions": [{}]}),
]
