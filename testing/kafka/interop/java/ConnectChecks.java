import com.fasterxml.jackson.databind.*;
import java.nio.file.*;
import java.sql.*;
import java.util.*;
import java.util.stream.*;
import org.apache.kafka.common.TopicPartition;

/** Kafka Connect with its file connectors and with Debezium. */
class ConnectChecks extends Checks {
    static final int PORT = 11880;

    static void add() {
        check("connect/files-and-failover", ConnectChecks::filesAndFailover);
        check("connect/exactly-once-source", ConnectChecks::exactlyOnceSource);
        check("connect/debezium", ConnectChecks::debezium);
    }

    /** A source and a sink copy a file, and one of the two workers stops in between. */
    static void filesAndFailover() throws Exception {
        String group = unique(), topic = topic(1);
        List<String> lines = IntStream.range(0, 200).mapToObj(i -> "line " + i).toList();
        Path input = Files.write(FOLDER.resolve("lines"), lines.subList(0, 100)), output = Files.createFile(FOLDER.resolve("copied-lines"));
        try (var first = new Worker(group, PORT); var second = new Worker(group, PORT + 1)) {
            second.waitUntilHealthy();
            first.create("source", "{'connector.class':'FileStreamSource','file':'" + input + "','topic':'" + topic + "'}");
            second.create("sink", sink(topic, output));
            until("100 lines are copied", () -> Files.readAllLines(output).size() >= 100);
            first.stop();
            Files.write(input, lines.subList(100, 200), StandardOpenOption.APPEND);
            until("the other worker copies the rest", () -> Files.readAllLines(output).size() >= 200);
            equal(lines, Files.readAllLines(output));
        }
    }

    /** The worker of a source is killed while its file grows. The next one fences it, and continues at the committed position. */
    static void exactlyOnceSource() throws Exception {
        String group = unique(), topic = topic(1), enabled = "exactly.once.source.support=enabled";
        TopicPartition partition = new TopicPartition(topic, 0);
        List<String> lines = new ArrayList<>();
        Path input = Files.createFile(FOLDER.resolve("growing"));
        try (var worker = new Worker(group, PORT + 3, enabled)) {
            // Transactions of a second are nearly always open.
            worker.create("source", "{'connector.class':'FileStreamSource','file':'" + input + "','topic':'" + topic
                    + "','exactly.once.support':'required','transaction.boundary':'interval'}");
            until("some lines are committed, and others are not", () -> {
                lines.add("line " + lines.size());
                Files.write(input, lines.subList(lines.size() - 1, lines.size()), StandardOpenOption.APPEND);
                var producers = admin.describeProducers(List.of(partition)).partitionResult(partition).get().activeProducers();
                return producers.stream().anyMatch(producer -> producer.currentTransactionStartOffset().orElse(0) > 0);
            });
        }
        lines.add("last line");
        Files.write(input, List.of("last line"), StandardOpenOption.APPEND);
        try (var worker = new Worker(group, PORT + 3, enabled)) {
            worker.waitUntilHealthy();
            until("the rest is copied", () -> values(topic, "isolation.level=read_committed").contains("last line"));
            equal(lines, values(topic, "isolation.level=read_committed"));
        }
    }

    /** A sink reads the snapshot of a table and later changes, also those made while Connect was stopped. Together they give the table. */
    static void debezium() throws Exception {
        String group = unique(), host = System.getenv("POSTGRES_HOST"), port = System.getenv("POSTGRES_PORT");
        Path output = Files.createFile(FOLDER.resolve("changes"));
        try (var database = DriverManager.getConnection("jdbc:postgresql://" + host + ":" + port + "/postgres?user=postgres");
                var sql = database.createStatement()) {
            sql.execute("CREATE TABLE orders (id int PRIMARY KEY, item text)");
            sql.execute("INSERT INTO orders SELECT n, 'item ' || n FROM generate_series(1, 1000) n");
            try (var worker = new Worker(group, PORT + 2)) {
                worker.create("orders", """
                        {'connector.class':'io.debezium.connector.postgresql.PostgresConnector','plugin.name':'pgoutput','topic.prefix':'shop',
                         'database.hostname':'%s','database.port':'%s','database.user':'postgres','database.dbname':'postgres',
                         'topic.creation.default.partitions':'3','topic.creation.default.replication.factor':'-1','tombstones.on.delete':'false',
                         'value.converter':'org.apache.kafka.connect.json.JsonConverter','value.converter.schemas.enable':'false'}
                        """.formatted(host, port));
                until("Debezium creates its topic", () -> admin.listTopics().names().get().contains("shop.public.orders"));
                worker.create("my sink", sink("shop.public.orders", output));
                expectCopy(sql, output, Map.of("r", 1000));
                sql.execute("UPDATE orders SET item = 'changed' WHERE id <= 100; DELETE FROM orders WHERE id > 950");
                expectCopy(sql, output, Map.of("r", 1000, "u", 100, "d", 50));
                worker.stop();
            }
            sql.execute("INSERT INTO orders SELECT n, 'later' FROM generate_series(2001, 2020) n");
            try (var worker = new Worker(group, PORT + 2)) {
                worker.waitUntilHealthy();
                expectCopy(sql, output, Map.of("r", 1000, "u", 100, "d", 50, "c", 20));
                until("the sink commits", () -> committed("connect-my sink").values().stream().mapToLong(at -> at.offset()).sum() == 1170);
            }
        }
    }

    /** Waits for these numbers of events by operation, applies them, and compares the result with the table. */
    static void expectCopy(Statement sql, Path output, Map<String, Integer> expected) throws Exception {
        int count = expected.values().stream().mapToInt(Integer::intValue).sum();
        until(count + " events are copied", () -> Files.readString(output).chars().filter(c -> c == '\n').count() >= count);
        Map<String, Integer> operations = new HashMap<>();
        Map<Integer, String> copy = new HashMap<>(), table = new HashMap<>();
        ObjectMapper json = new ObjectMapper();
        for (String line : Files.readAllLines(output)) {
            JsonNode event = json.readTree(line), row = event.get("after");
            operations.merge(event.get("op").asText(), 1, Integer::sum);
            if (row.isNull()) copy.remove(event.get("before").get("id").asInt());
            else copy.put(row.get("id").asInt(), row.get("item").asText());
        }
        try (ResultSet rows = sql.executeQuery("SELECT id, item FROM orders")) {
            while (rows.next()) table.put(rows.getInt(1), rows.getString(2));
        }
        equal(expected, operations);
        equal(table, copy);
    }

    static String sink(String topic, Path file) {
        return "{'connector.class':'FileStreamSink','file':'" + file + "','topics':'" + topic + "'}";
    }
}
