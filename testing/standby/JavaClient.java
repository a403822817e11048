import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** The Java client as a client of clients.py, which describes the lines. */
public class JavaClient {
    static final long PAUSE_MS = 200;

    public static void main(String[] args) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        new Thread(() -> write(args[0])).start();
        new Thread(() -> read(args[0])).start();
        follow(args[0]);
    }

    static void write(String topic) {
        var endOfInput = new FutureTask<Integer>(System.in::read);
        new Thread(endOfInput).start();
        try (var producer = new KafkaProducer<>(settings(), new StringSerializer(), new StringSerializer())) {
            for (int count = 1; !endOfInput.isDone(); count++) {
                producer.send(new ProducerRecord<>(topic, "counter", String.valueOf(count))).get();
                System.out.println("acknowledged " + count);
                Thread.sleep(PAUSE_MS);
            }
        } catch (ExecutionException | InterruptedException error) {
            throw new IllegalStateException(error);
        }
        System.out.println("stopped");
    }

    static void read(String topic) {
        var partition = new TopicPartition(topic, 0);
        try (var consumer = new KafkaConsumer<>(settings(), new StringDeserializer(), new StringDeserializer())) {
            while (true) {
                System.out.println("reading");
                System.out.println("read " + consumer.endOffsets(List.of(partition)).get(partition));
                Thread.sleep(PAUSE_MS);
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    static void follow(String topic) {
        Properties settings = settings();
        settings.put("group.id", topic);
        settings.put("auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println("followed " + record.value()));
        }
    }

    static Properties settings() {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", System.getenv("KAFKA_SERVERS"));
        settings.put("security.protocol", "SASL_PLAINTEXT");
        settings.put("sasl.mechanism", "PLAIN");
        settings.put("sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"token\" password=\"%s\";"
                .formatted(System.getenv("CARNAX_TOKEN")));
        return settings;
    }
}
