import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * A producer with the defaults of Kafka's client that sends a record every two milliseconds, and writes the time of
 * every acknowledgement to standard output. Exits when a line arrives on standard input.
 */
class Steady {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[0], "acks", "all"));
        for (int i = 2; i < arguments.length; i++) {
            settings.put(arguments[i].split("=")[0], arguments[i].split("=")[1]);
        }
        byte[] value = "record".getBytes();
        try (var producer =
                new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            while (System.in.available() == 0) {
                producer.send(new ProducerRecord<>(arguments[1], value), (metadata, error) -> {
                    if (error != null) {
                        System.err.println("a record was not delivered: " + error);
                        System.exit(1);
                    }
                    System.out.println(ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now()));
                });
                Thread.sleep(2);
            }
        }
    }
}
