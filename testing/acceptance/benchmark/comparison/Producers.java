import java.io.BufferedOutputStream;
import java.io.BufferedReader;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Producers of records without keys: Producers TOPIC COUNT RATE LOG SETTING=VALUE...
 *
 * <p>RATE is per producer, and 0 is full speed. At the first line of its input, the program completes its log (records.py), prints an
 * upper bound of the records that one producer has sent, and ends without waiting for the rest.
 */
public final class Producers {
    private static final int RECORD_BYTES = 1_000;
    private static final int HEADER_BYTES = 16;
    // Twice what a default producer can have in flight to 24 partitions. With full buffers, 50 producers would need 1.6 GB.
    private static final int UNACKNOWLEDGED_MAX = 4_000;
    private static final AtomicInteger SENT_MAX = new AtomicInteger();

    private Producers() {}

    public static void main(String[] arguments) throws IOException {
        Properties settings = new Properties();
        for (int index = 4; index < arguments.length; index++) {
            String[] setting = arguments[index].split("=", 2);
            settings.put(setting[0], setting[1]);
        }
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));

        OutputStream log = new BufferedOutputStream(new FileOutputStream(arguments[3]), 1 << 20);
        List<Thread> threads = new ArrayList<>();
        for (int index = 0; index < Integer.parseInt(arguments[1]); index++) {
            int number = index;
            var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
            producer.partitionsFor(arguments[0]);
            threads.add(new Thread(() -> produce(producer, arguments[0], number, Integer.parseInt(arguments[2]), log)));
        }
        threads.forEach(Thread::start);

        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).readLine();
        synchronized (log) {
            log.flush();
            // Each producer may send until its limit, but it gets no further acknowledgement.
            System.out.println(SENT_MAX.get() + UNACKNOWLEDGED_MAX);
            Runtime.getRuntime().halt(0);
        }
    }

    private static void produce(KafkaProducer<byte[], byte[]> producer, String topic, int number, int rate, OutputStream log) {
        Semaphore room = new Semaphore(UNACKNOWLEDGED_MAX);
        long started = System.nanoTime();
        for (int sequence = 0; ; sequence++) {
            room.acquireUninterruptibly();
            // At a fixed rate, a record counts as sent when it is due, also if the producer is late.
            long sent = rate > 0 ? started + sequence * 1_000_000_000L / rate : System.nanoTime();
            while (System.nanoTime() < sent) {
                LockSupport.parkNanos(sent - System.nanoTime());
            }

            byte[] value = ByteBuffer.allocate(RECORD_BYTES).order(ByteOrder.LITTLE_ENDIAN).putInt(number).putInt(sequence).putLong(sent).array();
            SENT_MAX.accumulateAndGet(sequence + 1, Math::max);
            producer.send(new ProducerRecord<>(topic, value), (metadata, error) -> {
                if (error != null) {
                    fail(error);
                }
                acknowledge(value, log);
                room.release();
            });
        }
    }

    private static void acknowledge(byte[] value, OutputStream log) {
        ByteBuffer entry = ByteBuffer.allocate(HEADER_BYTES + Long.BYTES).order(ByteOrder.LITTLE_ENDIAN);
        entry.put(value, 0, HEADER_BYTES).putLong(System.nanoTime());
        synchronized (log) {
            try {
                log.write(entry.array());
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
