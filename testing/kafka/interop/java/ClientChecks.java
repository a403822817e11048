import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.*;

/** Producers, and consumers without a group. */
class ClientChecks extends Checks {
    static void add() {
        check("client/defaults-and-new-topic", () -> {
            String topic = unique();
            try (var producer = producer(); var consumer = consumer("group.id=" + unique())) {
                var record = new ProducerRecord<String, String>(topic, null, System.currentTimeMillis() - 1000, "key", null);
                record.headers().add("h", new byte[] {1}).add("h", null);
                equal(0L, producer.send(record).get().offset());
                consumer.subscribe(List.of(topic));
                var read = take(consumer, 1).get(0);
                equal("key null " + record.timestamp(), read.key() + " " + read.value() + " " + read.timestamp());
                equal(List.of(record.headers().toArray()), List.of(read.headers().toArray()));
            }
        });
        for (String setting : List.of("compression.type=gzip", "compression.type=snappy", "compression.type=lz4", "compression.type=zstd", "acks=1", "batch.size=200"))
            check("client/order-with-" + setting, () -> {
                String topic = topic(1);
                fill(topic, 1, 0, 500, setting);
                equal(java.util.stream.IntStream.range(0, 500).mapToObj(i -> "" + i).toList(), values(topic));
            });
        check("client/acks=0", () -> {
            String topic = topic(1);
            fill(topic, 1, 0, 100, "acks=0");
            until("100 records are stored", () -> values(topic).size() == 100);
        });
        check("client/read_committed-without-transactions", () -> {
            String topic = topic(1);
            fill(topic, 1, 0, 3);
            equal(List.of("0", "1", "2"), values(topic, "isolation.level=read_committed"));
        });
        check("client/seek-time-and-lag", () -> {
            TopicPartition partition = new TopicPartition(topic(1, "retention.ms=-1"), 0);
            try (var producer = producer(); var consumer = consumer("max.poll.records=1")) {
                for (long time : List.of(100L, 300L, 200L)) producer.send(new ProducerRecord<>(partition.topic(), 0, time, "k", "" + time));
                producer.flush();
                consumer.assign(List.of(partition));
                equal(1L, consumer.offsetsForTimes(Map.of(partition, 150L)).get(partition).offset());
                equal(null, consumer.offsetsForTimes(Map.of(partition, 301L)).get(partition));
                consumer.seek(partition, 1);
                equal("300", take(consumer, 1).get(0).value());
                equal(OptionalLong.of(1), consumer.currentLag(partition));
                consumer.seek(partition, 99);
                equal("100", take(consumer, 1).get(0).value());
            }
        });
        check("client/log-append-time", () -> {
            String topic = topic(1, "message.timestamp.type=LogAppendTime");
            try (var producer = producer(); var consumer = consumer()) {
                long time = producer.send(new ProducerRecord<>(topic, 0, 5L, "k", "v")).get().timestamp();
                consumer.assign(List.of(new TopicPartition(topic, 0)));
                var read = take(consumer, 1).get(0);
                that(time > 5, "the producer got its own time");
                equal("LogAppendTime " + time, read.timestampType() + " " + read.timestamp());
            }
        });
        check("client/producer-continues-after-refused-records", () -> {
            String topic = topic(1, "cleanup.policy=compact", "max.message.bytes=2000");
            try (var producer = producer()) {
                producer.send(new ProducerRecord<>(topic, "a", "1")).get();
                fails(() -> producer.send(new ProducerRecord<>(topic, null, "no key")).get(), InvalidRecordException.class);
                producer.send(new ProducerRecord<>(topic, "b", "2")).get();
                fails(() -> producer.send(new ProducerRecord<>(topic, "c", "x".repeat(5000))).get(), RecordTooLargeException.class);
                producer.send(new ProducerRecord<>(topic, "d", "3")).get();
            }
            equal(List.of("1", "2", "3"), values(topic));
        });
        check("client/timestamp-in-the-future", () -> {
            String topic = topic(1, "message.timestamp.after.max.ms=1000");
            try (var producer = producer()) {
                var record = new ProducerRecord<>(topic, 0, System.currentTimeMillis() + 600_000, "k", "v");
                fails(() -> producer.send(record).get(), InvalidTimestampException.class);
            }
        });
        check("client/producer-survives-recreated-topic", () -> {
            String topic = topic(1);
            try (var producer = producer()) {
                for (int i = 0; i < 3; i++) producer.send(new ProducerRecord<>(topic, "old")).get();
                admin.deleteTopics(List.of(topic)).all().get();
                named(topic, 1);
                producer.send(new ProducerRecord<>(topic, "new")).get();
            }
            equal(List.of("new"), values(topic));
        });
        check("client/consumer-after-delete-records", () -> {
            String topic = topic(1);
            fill(topic, 1, 0, 5);
            admin.deleteRecords(Map.of(new TopicPartition(topic, 0), RecordsToDelete.beforeOffset(3))).all().get();
            equal(List.of("3", "4"), values(topic));
        });
        check("client/transactions", () -> {
            String topic = topic(1), id = unique();
            TopicPartition partition = new TopicPartition(topic, 0);
            try (var first = producer("transactional.id=" + id); var second = producer("transactional.id=" + id);
                    var consumer = consumer("group.id=" + id)) {
                first.initTransactions();
                for (String value : List.of("aborted", "committed", "fenced")) {
                    first.beginTransaction();
                    long offset = first.send(new ProducerRecord<>(topic, value)).get().offset();
                    first.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(offset, value)), consumer.groupMetadata());
                    if (value.equals("aborted")) first.abortTransaction();
                    if (value.equals("committed")) first.commitTransaction();
                }
                equal(Set.of(partition), admin.describeTransactions(List.of(id)).description(id).get().topicPartitions());
                equal(List.of("committed"), values(topic, "isolation.level=read_committed"));
                equal(List.of("committed", "fenced"), values(topic));
                second.initTransactions();
                fails(first::commitTransaction, ProducerFencedException.class);
            }
            equal(List.of("committed"), values(topic, "isolation.level=read_committed"));
            equal("committed", committed(id).get(partition).metadata());
        });
        check("client/client.rack", () -> {
            Set<String> racks = new TreeSet<>();
            for (Node node : admin.describeCluster().nodes().get()) if (node.hasRack()) racks.add(node.rack());
            equal(2, racks.size());
            String topic = topic(16);
            fill(topic, 16, 0, 16);
            for (String rack : racks)
                try (var consumer = consumer("group.id=" + unique(), "client.rack=" + rack)) {
                    consumer.subscribe(List.of(topic));
                    take(consumer, 16);
                }
        });
    }
}
