import java.io.FileReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Reads without a group until a line arrives, and keeps its offsets in a file, as Flink does. Arguments: settings, topic, that file. */
public class Checkpoints {
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        settings.load(new FileReader(arguments[0]));
        Path file = Path.of(arguments[2]);
        List<String> offsets = Files.readAllLines(file);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partitions = consumer.partitionsFor(arguments[1]).stream().map(one -> new TopicPartition(one.topic(), one.partition())).toList();
            consumer.assign(partitions);
            for (var partition : partitions) consumer.seek(partition, Long.parseLong(offsets.get(partition.partition())));
            while (System.in.available() == 0) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    System.err.println("committed " + record.partition() + " " + record.offset());
                    offsets.set(record.partition(), Long.toString(record.offset() + 1));
                }
                consumer.metrics().forEach((name, metric) -> {
                    if (name.name().equals("fetch-total")) System.err.println("fetches " + metric.metricValue());
                });
            }
        }
        Files.write(file, offsets);
    }
}
