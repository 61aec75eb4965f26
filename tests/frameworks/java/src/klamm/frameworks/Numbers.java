package klamm.frameworks;

import java.io.FileOutputStream;
import java.io.PrintStream;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * An idempotent producer that sends 0, 1, 2 and so on until SIGTERM: {@code Numbers BOOTSTRAP TOPIC FILE}.
 *
 * <p>The file gets a line with the number, partition and offset of each acknowledgement. A failed send ends the program.
 */
public final class Numbers {
    private Numbers() {}

    public static void main(String[] args) throws Exception {
        CountDownLatch stopped = new CountDownLatch(1);
        CountDownLatch flushed = new CountDownLatch(1);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopped.countDown();
            try {
                flushed.await();
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
            }
        }));
        Map<String, Object> settings =
                Map.of("bootstrap.servers", args[0], "enable.idempotence", true, "delivery.timeout.ms", 600_000);
        try (var acknowledged = new PrintStream(new FileOutputStream(args[2]), true);
                var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (long next = 0; !stopped.await(5, TimeUnit.MILLISECONDS); next++) {
                String number = Long.toString(next);
                producer.send(new ProducerRecord<>(args[1], number, number), (place, error) -> {
                    if (error != null) {
                        error.printStackTrace();
                        Runtime.getRuntime().halt(1);
                    }
                    acknowledged.println(number + " " + place.partition() + " " + place.offset());
                });
            }
        } finally {
            flushed.countDown();
        }
    }
}
