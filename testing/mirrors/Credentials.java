import java.io.FileInputStream;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.JaasContext;

/** Prints the message with which Kafka's client would log in by PLAIN, for each file. */
public class Credentials {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            var settings = new Properties();
            settings.load(new FileInputStream(file));
            var jaas = Map.of("sasl.jaas.config", new Password(settings.getProperty("sasl.jaas.config")));
            var options = JaasContext.loadClientContext(jaas).configurationEntries().get(0).getOptions();
            String message = "\0" + options.get("username") + "\0" + options.get("password");
            System.out.println(HexFormat.of().formatHex(message.getBytes(StandardCharsets.UTF_8)));
        }
    }
}
