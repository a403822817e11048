import java.io.FileReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The same as application.py. */
public class Application {
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        settings.load(new FileReader(arguments[0]));
        String topic = arguments[1];
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            for (int number = 0; System.in.available() == 0; Thread.sleep(200)) {
                for (int left = Integer.parseInt(arguments[3]); left > 0; left--) {
                    String value = arguments[2] + ":" + number++;
                    long sent = System.currentTimeMillis();
                    producer.send(new ProducerRecord<>(topic, value, value), (stored, error) -> System.err.println(error != null
                        ? "failed " + error
                        : "acknowledged %d %d %s %d".formatted(stored.partition(), stored.offset(), value, System.currentTimeMillis() - sent)));
                }
                var records = consumer.poll(Duration.ofMillis(20));
                if (records.isEmpty()) continue;
                String outcome = "committed ";
                try {
                    consumer.commitSync();
                } catch (RebalanceInProgressException error) {
                    outcome = "read ";
                }
                for (var record : records) System.err.println(outcome + record.partition() + " " + record.offset());
            }
        }
    }
}
