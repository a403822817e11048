import java.time.Duration;
import java.util.*;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.utils.AppInfoParser;

/** Consumer groups with both protocols. */
class GroupChecks extends Checks {
    static final String STICKY = "partition.assignment.strategy=" + CooperativeStickyAssignor.class.getName();

    static void add() {
        for (String setting : List.of("group.protocol=classic", STICKY, "group.protocol=consumer")) {
            String prefix = "group/" + (setting.equals(STICKY) ? "sticky" : setting.split("=")[1]) + "/";
            check(prefix + "join-leave-each-record-once", () -> {
                String topic = topic(4), group = "group.id=" + unique();
                fill(topic, 4, 0, 40);
                try (var first = new Member(topic, group, setting)) {
                    until("the first member has read", () -> first.has(4) && first.values.size() == 40);
                    List<String> all = new ArrayList<>();
                    try (var second = new Member(topic, group, setting)) {
                        until("both have two partitions", () -> first.has(2) && second.has(2));
                        if (!setting.endsWith("classic")) equal(2, first.revoked.size());
                        fill(topic, 4, 40, 80);
                        until("both have read", () -> first.values.size() + second.values.size() >= 80);
                        all.addAll(second.values);
                    }
                    fill(topic, 4, 80, 120);
                    until("the first member has taken over", () -> first.has(4) && first.values.size() + all.size() >= 120);
                    all.addAll(first.values);
                    equal("120 120", all.size() + " " + new HashSet<>(all).size());
                }
            });
            check(prefix + "static-member-returns", () -> {
                String topic = topic(4), group = "group.id=" + unique();
                try (var first = new Member(topic, group, setting, "group.instance.id=a")) {
                    until("the first member has all", () -> first.has(4));
                    Set<TopicPartition> before;
                    try (var second = new Member(topic, group, setting, "group.instance.id=b")) {
                        until("both have two partitions", () -> first.has(2) && second.has(2));
                        before = second.assigned;
                    }
                    first.revoked.clear();
                    try (var again = new Member(topic, group, setting, "group.instance.id=b")) {
                        until("the member is back", () -> again.has(2));
                        equal(before, again.assigned);
                        equal(List.of(), List.copyOf(first.revoked));
                    }
                }
            });
        }
        for (String protocol : List.of("classic", "consumer")) {
            String prefix = "group/" + protocol + "/", setting = "group.protocol=" + protocol;
            check(prefix + "commit-and-resume", () -> {
                String topic = topic(1), group = unique();
                TopicPartition partition = new TopicPartition(topic, 0);
                fill(topic, 1, 0, 5);
                try (var consumer = consumer("group.id=" + group, setting, "enable.auto.commit=false")) {
                    consumer.subscribe(List.of(topic));
                    take(consumer, 5);
                    consumer.commitSync(Map.of(partition, new OffsetAndMetadata(3, "note")));
                    equal("note", consumer.committed(Set.of(partition)).get(partition).metadata());
                }
                try (var consumer = consumer("group.id=" + group, setting)) {
                    consumer.subscribe(List.of(topic));
                    equal("3", take(consumer, 2).get(0).value());
                }
                equal(5L, committed(group).get(partition).offset());
            });
            check(prefix + "assign-and-commit", () -> {
                String topic = topic(1), group = unique();
                fill(topic, 1, 0, 5);
                try (var consumer = consumer("group.id=" + group, setting)) {
                    consumer.assign(List.of(new TopicPartition(topic, 0)));
                    take(consumer, 5);
                    consumer.commitSync();
                }
                equal(5L, committed(group).get(new TopicPartition(topic, 0)).offset());
            });
            check(prefix + "pattern-and-later-topic", () -> {
                String name = unique();
                fill(named(name + "-a", 1), 1, 0, 3);
                try (var consumer = consumer("group.id=" + unique(), setting, "metadata.max.age.ms=1000")) {
                    consumer.subscribe(Pattern.compile(name + "-.*"));
                    take(consumer, 3);
                    fill(named(name + "-b", 1), 1, 0, 3);
                    take(consumer, 3);
                }
            });
            check(prefix + "pattern-without-a-match-yet", () -> {
                String name = unique();
                try (var consumer = consumer("group.id=" + unique(), setting, "metadata.max.age.ms=1000")) {
                    consumer.subscribe(Pattern.compile(name + "-.*"));
                    for (int i = 0; i < 10; i++) consumer.poll(Duration.ofMillis(300));
                    fill(named(name + "-a", 1), 1, 0, 3);
                    take(consumer, 3);
                }
            });
            check(prefix + "subscription-changes", () -> {
                String one = topic(1), other = topic(2);
                fill(one, 1, 0, 2);
                fill(other, 2, 0, 4);
                try (var consumer = consumer("group.id=" + unique(), setting, "metadata.max.age.ms=1000")) {
                    consumer.subscribe(List.of(one));
                    take(consumer, 2);
                    consumer.subscribe(List.of(one, other));
                    take(consumer, 4);
                    consumer.commitSync();
                    consumer.unsubscribe();
                    consumer.subscribe(List.of(one));
                    admin.createPartitions(Map.of(one, NewPartitions.increaseTo(2))).all().get();
                    fill(one, 2, 2, 4);
                    take(consumer, 2);
                }
            });
            check(prefix + "rejoins-after-slow-poll", () -> {
                String topic = topic(1);
                fill(topic, 1, 0, 3);
                try (var consumer = consumer("group.id=" + unique(), setting, "max.poll.interval.ms=6000", "enable.auto.commit=false")) {
                    consumer.subscribe(List.of(topic));
                    take(consumer, 3);
                    consumer.commitSync();
                    Thread.sleep(9000);
                    fill(topic, 1, 3, 5);
                    take(consumer, 2);
                }
            });
        }
        check("group/consumer/server-side-pattern", () -> {
            if (AppInfoParser.getVersion().startsWith("3.")) throw new Skipped("needs a client of version 4");
            String name = unique();
            fill(named(name + "-a", 1), 1, 0, 3);
            try (var consumer = consumer("group.id=" + unique(), "group.protocol=consumer")) {
                Class<?> type = Class.forName("org.apache.kafka.clients.consumer.SubscriptionPattern");
                KafkaConsumer.class.getMethod("subscribe", type).invoke(consumer, type.getConstructor(String.class).newInstance(name + "-.*"));
                take(consumer, 3);
            }
        });
        check("group/classic/second-instance-fences-the-first", () -> {
            String topic = topic(1), group = "group.id=" + unique();
            try (var first = new Member(topic, group, "group.instance.id=a")) {
                until("the first member has the partition", () -> first.has(1));
                try (var second = new Member(topic, group, "group.instance.id=a")) {
                    until("the first member is fenced", () -> second.has(1) && first.error != null);
                    fails(() -> { throw first.error; }, FencedInstanceIdException.class);
                }
            }
        });
        check("group/rolling-change-of-protocol", () -> {
            String topic = topic(2), group = "group.id=" + unique();
            try (var old = new Member(topic, group)) {
                until("the classic member has all", () -> old.has(2));
                try (var next = new Member(topic, group, "group.protocol=consumer")) {
                    old.stop();
                    until("the new member has all", () -> next.has(2));
                }
            }
        });
        // Kafka has no rule for these names. Connect derives them from connector names, and users from package names and paths.
        for (String suffix : List.of(" orders", "/orders", "@prod#1", "\u00e4"))
            check("group/name-with-" + suffix.replace(" ", "space-").replace("\u00e4", "umlaut"), () -> {
                String topic = topic(1);
                fill(topic, 1, 0, 1);
                try (var consumer = consumer("group.id=" + unique() + suffix)) {
                    consumer.subscribe(List.of(topic));
                    take(consumer, 1);
                    consumer.commitSync(Duration.ofSeconds(20));
                }
            });
    }
}
