import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** The Java client as a client of ../clients.py, which describes the arguments and the lines. */
public class Client {
    static final String NULL = "NULL";
    static final BufferedReader IN = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    static final PrintStream OUT = new PrintStream(System.out, true, UTF_8);

    public static void main(String[] args) throws Exception {
        switch (args[0]) {
            case "produce" -> produce(args[1], args[2]);
            case "session" -> session(args[1], args[2]);
            default -> consume(args[1], args[2]);
        }
    }

    static void produce(String topic, String codec) throws Exception {
        Properties settings = Connection.settings();
        settings.put("compression.type", codec);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            Queue<Future<RecordMetadata>> sent = new ArrayDeque<>();
            for (String line = IN.readLine(); line != null; line = IN.readLine()) {
                String[] fields = line.split("\t");
                var record = new ProducerRecord<>(topic, null, Long.valueOf(fields[0]), fields[1], fields[2].equals(NULL) ? null : fields[2]);
                record.headers().add("source", "test".getBytes(UTF_8)).add("source", new byte[0]);
                sent.add(producer.send(record));
                while (!sent.isEmpty() && sent.peek().isDone()) sent.remove().get();
            }
            for (var result : sent) result.get();
        }
    }

    static void session(String topic, String transactionalId) throws Exception {
        Properties settings = Connection.settings();
        if (!transactionalId.isEmpty()) {
            settings.put("transactional.id", transactionalId);
            settings.put("transaction.timeout.ms", "600000");
        }
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            if (!transactionalId.isEmpty()) producer.initTransactions();
            for (String line = IN.readLine(); line != null; line = IN.readLine()) {
                String[] fields = line.split("\t");
                switch (fields[0]) {
                    case "begin" -> producer.beginTransaction();
                    case "commit" -> producer.commitTransaction();
                    case "abort" -> producer.abortTransaction();
                    default -> send(producer, new ProducerRecord<>(topic, Integer.valueOf(fields[1]), fields[2], fields[3]), fields[0].equals("fail"));
                }
                OUT.println("done");
            }
        }
    }

    static void send(Producer<String, String> producer, ProducerRecord<String, String> record, boolean mustFail) throws Exception {
        try {
            producer.send(record).get();
        } catch (ExecutionException error) {
            if (mustFail) return;
            throw error;
        }
        if (mustFail) throw new AssertionError("the record was accepted");
    }

    static void consume(String topic, String group) {
        Properties settings = Connection.settings();
        settings.put("group.id", group);
        settings.put("auto.offset.reset", "earliest");
        settings.put("client.rack", System.getenv().getOrDefault("KAFKA_ZONE", ""));
        settings.put("group.protocol", System.getenv().getOrDefault("KAFKA_GROUP_PROTOCOL", "classic"));
        Future<?> endOfInput = ForkJoinPool.commonPool().submit(IN::readLine);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic), new Assignment());
            while (!endOfInput.isDone()) {
                var records = consumer.poll(Duration.ofMillis(100));
                // Automatic commits only log their errors.
                if (!records.isEmpty()) consumer.commitSync();
                records.forEach(Client::show);
            }
        }
    }

    static void show(ConsumerRecord<String, String> record) {
        StringJoiner headers = new StringJoiner(",");
        record.headers().forEach(header -> headers.add(header.key() + "=" + new String(header.value(), UTF_8)));
        OUT.println("record\t%d\t%d\t%d\t%s\t%s\t%s".formatted(
                record.partition(), record.offset(), record.timestamp(), record.key(), Objects.requireNonNullElse(record.value(), NULL), headers));
    }

    static class Assignment implements ConsumerRebalanceListener {
        private int partitions;

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> assigned) { change(assigned.size()); }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> revoked) { change(-revoked.size()); }

        private void change(int difference) {
            partitions += difference;
            OUT.println("assigned\t" + partitions);
        }
    }
}
