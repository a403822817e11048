import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/** KafkaShareConsumer as a worker of ../../share.py, which describes the arguments and the lines. It needs Kafka 4.2. */
public class ShareWorker {
    public static void main(String[] args) throws Exception {
        Properties settings = Connection.settings();
        settings.put("group.id", args[2]);
        settings.put("share.acknowledgement.mode", "explicit");
        settings.put("max.poll.records", "10");
        Future<?> endOfInput = ForkJoinPool.commonPool().submit(Client.IN::readLine);
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            while (!endOfInput.isDone()) {
                List<ConsumerRecord<String, String>> accepted = new ArrayList<>();
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    AcknowledgeType type = decide(record);
                    consumer.acknowledge(record, type);
                    if (type == AcknowledgeType.ACCEPT) accepted.add(record);
                }
                for (var error : consumer.commitSync().values()) if (error.isPresent()) throw error.get();
                accepted.forEach(Client::show);
            }
        }
    }

    static AcknowledgeType decide(ConsumerRecord<String, String> record) {
        if (record.value().equals("reject")) return AcknowledgeType.REJECT;
        return record.deliveryCount().orElseThrow() < Integer.parseInt(record.value()) ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
    }
}
