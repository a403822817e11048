"""Records what Apache Kafka answers about the topics of contents.py, and plays it back as a broker.

    PYTHONPATH=testing python3 testing/mirrors/replay.py KAFKA_FOLDER testing/mirrors/answers/4.2.json

Requests are decoded, and answers encoded again, by Kafka's own message definitions. So any version can be played.
"""

import base64
import contextlib
import io
import json
import pathlib
import socket
import socketserver
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator

import clusters
import contents
from harness.kafka_protocol import Codec, Message, load

RECORDED = {
    "ApiVersions": 0,
    "Metadata": 10,
    "DescribeConfigs": 2,
    "ListOffsets": 5,
    "Fetch": 11,
    "OffsetForLeaderEpoch": 3,
    "DescribeAcls": 1,
    "InitProducerId": 1,
}
EARLIEST, LATEST = -2, -1


def batches(records: bytes) -> Iterator[bytes]:
    """Without the last one if it is cut."""
    while len(records) >= (length := 12 + int.from_bytes(records[8:12])):
        yield records[:length]
        records = records[length:]


def record(source: clusters.Source) -> Message:
    contents.fill(source, 10)
    host = source.settings["bootstrap.servers"].partition(":")[0]
    stream = socket.create_connection((host, clusters.PORTS["PLAINTEXT"])).makefile("rwb")
    answers = {}

    def ask(api: str, subject: str = "", **values: object) -> Message:
        codec = Codec(api, RECORDED[api])
        request = codec.request(values)
        stream.write(len(request).to_bytes(4) + request)
        stream.flush()
        frame = stream.read(int.from_bytes(stream.read(4)))
        answers[f"{api} {subject}"] = base64.b64encode(frame).decode()
        return codec.response(frame)

    names = [f"contents-{name}" for name in contents.TOPICS]
    ask("ApiVersions")
    ask("InitProducerId", transactional_id=None)
    ask(
        "DescribeAcls",
        resource_type_filter=1,
        resource_name_filter=None,
        pattern_type_filter=1,
        principal_filter=None,
        host_filter=None,
        operation=1,
        permission_type=1,
    )
    ask("Metadata", topics=[{"name": name} for name in names])
    ask("DescribeConfigs", resources=[{"resource_type": 2, "resource_name": name, "configuration_keys": None} for name in names])
    for name, index in [(name, index) for name in names for index in [0, 1]]:
        ask("OffsetForLeaderEpoch", f"{name}/{index}", replica_id=-1, topics=[{"topic": name, "partitions": [{"partition": index}]}])
        for bound in [LATEST, EARLIEST]:
            topic = {"name": name, "partitions": [{"partition_index": index, "timestamp": bound}]}
            offset = ask("ListOffsets", f"{name}/{index} {bound}", replica_id=-1, topics=[topic])["topics"][0]["partitions"][0]["offset"]
        offsets = [0, offset] if offset else [0]
        for offset in offsets:
            # Small responses end with a cut batch, and divide transactions.
            topic = {"topic": name, "partitions": [{"partition": index, "fetch_offset": offset, "partition_max_bytes": 800}]}
            fetched = ask("Fetch", f"{name}/{index} {offset}", isolation_level=1, topics=[topic])["responses"][0]["partitions"][0]
            offsets += [int.from_bytes(last[:8]) + int.from_bytes(last[23:27]) + 1 for last in list(batches(fetched["records"] or b""))[-1:]]
    return {"kcat": {name: contents.fingerprint(source.settings, name) for name in contents.TOPICS}, "answers": answers}


class Broker(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, file: pathlib.Path) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.recording = json.loads(file.read_text())
        self.settings = {"bootstrap.servers": f"127.0.0.1:{self.server_address[1]}"}
        self.names = {topic["topic_id"]: topic["name"] for topic in self.recorded("Metadata")["topics"]}
        # Tests change these: the last versions by API, the records of a topic, and whole frames.
        self.versions: dict[str, int] = {}
        self.change_records: Callable[[str, bytes], bytes] = lambda _, records: records
        self.change_frame: Callable[[bytes], bytes] = lambda frame: frame
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def recorded(self, api: str, subject: str = "") -> Message:
        return Codec(api, RECORDED[api]).response(base64.b64decode(self.recording["answers"][f"{api} {subject}"]))

    def finish_request(self, request: object, client_address: object) -> None:
        assert isinstance(request, socket.socket)
        with contextlib.suppress(OSError), request.makefile("rb") as stream:
            while length := stream.read(4):
                request.sendall(self.change_frame(self.respond(io.BytesIO(stream.read(int.from_bytes(length))))))

    def respond(self, frame: io.BytesIO) -> bytes:
        key, version, correlation, client_bytes = struct.unpack(">hh4sh", frame.read(10))
        codec = {Codec(api, 0).key: Codec(api, version) for api in [*RECORDED, "ListGroups"]}[key]
        assert version <= self.versions.get(codec.api, version), codec
        frame.read(client_bytes + codec.flexible)
        request = codec.decode({**load(f"{codec.api}Request"), "type": "Struct"}, frame)
        assert not frame.read(), f"{codec}: the request is too long"
        body = codec.encode({**load(f"{codec.api}Response"), "type": "Struct"}, self.answer(codec.api, request))
        return struct.pack(">i4s", 4 + codec.flexible + len(body), correlation) + b"\0" * codec.flexible + body

    def answer(self, api: str, request: Message) -> Message:
        if api in ("Fetch", "ListOffsets", "OffsetForLeaderEpoch"):
            topics = [topic | {"partitions": [self.partition(api, topic, one) for one in topic["partitions"]]} for topic in request["topics"]]
            if not any(one.get("records") or one["error_code"] for topic in topics for one in topic["partitions"]):
                time.sleep(request.get("max_wait_ms", 0) / 1_000)
            return {"responses" if api == "Fetch" else "topics": topics}
        if api == "ListGroups":
            return {"groups": []}
        response = self.recorded(api)
        if api == "ApiVersions" and self.versions:
            response["api_keys"] = [{"api_key": Codec(name, 0).key, "max_version": last} for name, last in self.versions.items()]
        if api == "Metadata":
            response["brokers"][0] |= {"host": "127.0.0.1", "port": self.server_address[1]}
            wanted = [topic["name"] for topic in (response if request["topics"] is None else request)["topics"]]
            response["topics"] = [topic for topic in response["topics"] if topic["name"] in wanted]
        return response

    def partition(self, api: str, topic: Message, wanted: Message) -> Message:
        name = topic.get("name") or topic.get("topic") or self.names[topic["topic_id"]]
        subject = f"{name}/{wanted.get('partition', wanted.get('partition_index'))}"
        if api != "Fetch":
            subject += f" {wanted['timestamp']}" if api == "ListOffsets" else ""
            return dict(self.recorded(api, subject)["topics"][0]["partitions"][0])
        offset = max(offset for offset in range(wanted["fetch_offset"] + 1) if f"Fetch {subject} {offset}" in self.recording["answers"])
        fetched: Message = self.recorded(api, f"{subject} {offset}")["responses"][0]["partitions"][0]
        return fetched | {"records": self.change_records(name, fetched["records"] or b"")}


if __name__ == "__main__":
    with clusters.kafka(sys.argv[1], 1) as live:
        pathlib.Path(sys.argv[2]).write_text(json.dumps(record(live), indent=1) + "\n")
