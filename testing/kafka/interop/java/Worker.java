import java.io.IOException;
import java.net.URI;
import java.net.http.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;

/** A process of Kafka Connect in distributed mode. Workers with the same group form a cluster. */
class Worker extends Checks implements AutoCloseable {
    private static final HttpClient HTTP = HttpClient.newHttpClient();
    private static final String STRINGS = "org.apache.kafka.connect.storage.StringConverter";

    private final String url;
    private final Path log;
    private final Process process;

    Worker(String group, int port, String... more) throws IOException {
        url = "http://" + System.getenv("CONNECT_HOST") + ":" + port;
        log = FOLDER.resolve("connect-" + port + ".log");
        Properties settings = properties("group.id=" + group, "listeners=" + url, "key.converter=" + STRINGS, "value.converter=" + STRINGS,
                "config.storage.topic=" + group + "-configs", "offset.storage.topic=" + group + "-offsets", "status.storage.topic=" + group + "-status",
                "offset.flush.interval.ms=1000", "scheduled.rebalance.max.delay.ms=0", "plugin.discovery=service_load");
        settings.putAll(settings(more));
        COMMON.forEach((key, value) -> List.of("producer.", "consumer.", "admin.").forEach(prefix -> settings.put(prefix + key, value)));
        Path file = FOLDER.resolve("connect-" + port + ".properties");
        try (var out = Files.newBufferedWriter(file)) { settings.store(out, null); }
        process = new ProcessBuilder("java", "-Xmx400m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", System.getProperty("java.class.path"),
                "org.apache.kafka.connect.cli.ConnectDistributed", file.toString())
                .redirectErrorStream(true).redirectOutput(log.toFile()).start();
        Runtime.getRuntime().addShutdownHook(new Thread(process::destroyForcibly));
    }

    /** Creates a connector once the worker has started. The configuration is JSON with single quotes. */
    void create(String connector, String config) throws Exception {
        waitUntilHealthy();
        String path = "/connectors/" + connector.replace(" ", "%20") + "/config";
        until("the connector " + connector + " is created: see " + log, () -> succeeds("PUT", path, config.replace('\'', '"')));
    }

    void waitUntilHealthy() throws Exception {
        until("the worker is healthy: see " + log, DEADLINE.multipliedBy(3), () -> {
            that(process.isAlive(), "the worker has ended: see " + log);
            return succeeds("GET", "/health", "");
        });
    }

    /** Lets the worker commit its offsets and leave the group. */
    void stop() throws InterruptedException {
        process.destroy();
        process.waitFor();
    }

    @Override
    public void close() { process.destroyForcibly().onExit().join(); }

    private boolean succeeds(String method, String path, String body) throws InterruptedException {
        var request = HttpRequest.newBuilder(URI.create(url + path)).header("Content-Type", "application/json")
                .timeout(Duration.ofSeconds(20)).method(method, HttpRequest.BodyPublishers.ofString(body)).build();
        try {
            return HTTP.send(request, HttpResponse.BodyHandlers.discarding()).statusCode() / 100 == 2;
        } catch (IOException e) {
            return false;
        }
    }
}
