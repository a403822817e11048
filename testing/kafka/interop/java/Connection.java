import java.util.Properties;

/** The settings that connect a client to the cluster, from the variables that ../clients.py describes. */
final class Connection {
    private Connection() {}

    static Properties settings() {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", System.getenv("KAFKA_SERVERS"));
        if (System.getenv("KAFKA_CA") == null) return settings;

        String mechanism = System.getenv("KAFKA_MECHANISM");
        String module = "org.apache.kafka.common.security." + (mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule");
        settings.put("security.protocol", "SASL_SSL");
        settings.put("ssl.truststore.type", "PEM");
        settings.put("ssl.truststore.location", System.getenv("KAFKA_CA"));
        settings.put("sasl.mechanism", mechanism);
        settings.put("sasl.jaas.config",
                "%s required username=\"%s\" password=\"%s\";".formatted(module, System.getenv("KAFKA_USER"), System.getenv("KAFKA_PASSWORD")));
        return settings;
    }
}
