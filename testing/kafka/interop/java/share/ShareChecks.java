import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Share consumers and the calls of Admin for their groups, with the arguments of Checks. They need Kafka 4.2. */
public class ShareChecks extends Checks {
    static final String RESET = "share.auto.offset.reset";
    static final String LOCK = "share.record.lock.duration.ms";

    public static void main(String[] args) throws Exception {
        check("share/administration", ShareChecks::administration);
        check("share/renew-and-close", ShareChecks::renewAndClose);
        Checks.main(args);
    }

    static void administration() throws Exception {
        String topic = topic(2), group = configured(RESET + "=earliest", LOCK + "=45000");
        TopicPartition first = new TopicPartition(topic, 0);
        ConfigResource resource = new ConfigResource(ConfigResource.Type.GROUP, group);
        ConfigEntry lock = admin.describeConfigs(List.of(resource)).all().get().get(resource).get(LOCK);
        equal(List.of("45000", ConfigEntry.ConfigSource.DYNAMIC_GROUP_CONFIG), List.of(lock.value(), lock.source()));
        fails(() -> configured(RESET + "=none"), InvalidConfigurationException.class);
        fill(topic, 2, 0, 10);
        try (var consumer = member(group, topic)) {
            receive(consumer, 10);
            commit(consumer);
            equal(Optional.of(45000), consumer.acquisitionLockTimeoutMs());
            ShareGroupDescription described = admin.describeShareGroups(List.of(group)).all().get().get(group);
            equal(GroupState.STABLE, described.groupState());
            equal(List.of(2), described.members().stream().map(member -> member.assignment().topicPartitions().size()).toList());
            that(isListed(group), "not listed");
            fails(() -> admin.alterShareGroupOffsets(group, Map.of(first, 0L)).all().get(), GroupNotEmptyException.class);
            fails(() -> admin.deleteShareGroups(List.of(group)).all().get(), GroupNotEmptyException.class);
        }
        equal(List.of(5L, 0L), startAndLag(group, first));
        admin.alterShareGroupOffsets(group, Map.of(first, 3L)).all().get();
        equal(List.of(3L, 2L), startAndLag(group, first));
        admin.deleteShareGroupOffsets(group, Set.of(topic)).all().get();
        equal(Map.of(), offsets(group));
        admin.deleteShareGroups(List.of(group)).all().get();
        that(!isListed(group), "still listed");
        fails(() -> admin.describeShareGroups(List.of(group)).all().get(), GroupIdNotFoundException.class);
    }

    /** The leases last longer than the check may take, so only the end of the session can have released the record. */
    static void renewAndClose() throws Exception {
        String topic = topic(1), group = configured(RESET + "=earliest", LOCK + "=3600000");
        fill(topic, 1, 0, 1);
        try (var consumer = member(group, topic, "share.acknowledgement.mode=explicit")) {
            consumer.acknowledge(receive(consumer, 1).get(0), AcknowledgeType.RENEW);
            commit(consumer);
            equal(Optional.of((short) 1), receive(consumer, 1).get(0).deliveryCount());
        }
        try (var consumer = member(group, topic)) {
            equal(Optional.of((short) 2), receive(consumer, 1).get(0).deliveryCount());
        }
    }

    static String configured(String... config) throws Exception {
        String group = unique();
        var changes = settings(config).entrySet().stream()
                .map(entry -> new AlterConfigOp(new ConfigEntry(entry.getKey(), entry.getValue()), AlterConfigOp.OpType.SET));
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), changes.toList())).all().get();
        return group;
    }

    static KafkaShareConsumer<String, String> member(String group, String topic, String... settings) {
        Properties properties = properties(settings);
        properties.put("group.id", group);
        var consumer = new KafkaShareConsumer<>(properties, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    static List<ConsumerRecord<String, String>> receive(KafkaShareConsumer<String, String> consumer, int count) throws Exception {
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        until(count + " records", () -> {
            consumer.poll(Duration.ofMillis(200)).forEach(records::add);
            return records.size() >= count;
        });
        equal(count, records.size());
        return records;
    }

    static void commit(KafkaShareConsumer<String, String> consumer) {
        for (var error : consumer.commitSync().values()) if (error.isPresent()) throw error.get();
    }

    static boolean isListed(String group) throws Exception {
        return admin.listGroups(ListGroupsOptions.forShareGroups()).all().get().stream().anyMatch(listed -> listed.groupId().equals(group));
    }

    static Map<TopicPartition, SharePartitionOffsetInfo> offsets(String group) throws Exception {
        return admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(group).get();
    }

    static List<Long> startAndLag(String group, TopicPartition partition) throws Exception {
        SharePartitionOffsetInfo found = offsets(group).get(partition);
        return List.of(found.startOffset(), found.lag().orElseThrow());
    }
}
