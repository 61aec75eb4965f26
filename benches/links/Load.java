import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The clients of the benchmark. They have Kafka's default settings, except that the producer of `delay` does not linger.
 *
 * <pre>
 * Load fill   SERVER TOPIC RECORDS
 * Load delay  SERVER TOPIC CONSUMERS-SERVER WARM-UP-SECONDS SECONDS
 * Load steady SERVER TOPIC
 * </pre>
 */
class Load {
    static final int PARTITIONS = 12;
    static final int RATE = 1000;
    static final long SECOND = 1_000_000_000L;

    final KafkaProducer<byte[], byte[]> producer;
    final String topic;
    final byte[] payload = new byte[1024];
    long sent;
    long due = System.nanoTime();

    Load(String server, String topic, int lingerMs) {
        Map<String, Object> settings = Map.of("bootstrap.servers", server, "linger.ms", lingerMs);
        this.producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        this.topic = topic;
        new Random(1).nextBytes(payload);
    }

    public static void main(String[] words) throws Exception {
        Load load = new Load(words[1], words[2], words[0].equals("delay") ? 0 : 5);
        switch (words[0]) {
            case "fill" -> load.fill(Long.parseLong(words[3]));
            case "delay" -> load.delay(words[3], Integer.parseInt(words[4]), Integer.parseInt(words[5]));
            case "steady" -> load.steady();
            default -> throw new IllegalArgumentException(words[0]);
        }
        load.producer.close();
    }

    void fill(long records) {
        while (sent < records) {
            send(false, () -> {});
        }
    }

    /** Prints percentiles of the time from the send to the consumer's poll. */
    void delay(String server, int warmUpSeconds, int seconds) {
        Thread sender = new Thread(() -> {
            // A higher rate gets the code of all JVMs compiled. The rest of the warm-up drains the queues.
            sendAt(4 * RATE, warmUpSeconds * 2 / 3, false);
            sendAt(RATE, warmUpSeconds - warmUpSeconds * 2 / 3, false);
            sendAt(RATE, seconds, true);
        });
        long[] delays = new long[seconds * RATE];
        Map<String, Object> settings = Map.of("bootstrap.servers", server, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            List<TopicPartition> all =
                    IntStream.range(0, PARTITIONS).mapToObj(it -> new TopicPartition(topic, it)).toList();
            consumer.assign(all);
            all.forEach(consumer::position);
            sender.start();
            long deadline = System.nanoTime() + (warmUpSeconds + seconds + 120) * SECOND;
            for (int count = 0; count < delays.length; ) {
                var records = consumer.poll(Duration.ofSeconds(1));
                long now = System.nanoTime();
                for (var record : records) {
                    ByteBuffer value = ByteBuffer.wrap(record.value());
                    if (value.get() == 1) {
                        delays[count++] = now - value.getLong();
                    }
                }
                if (now > deadline) {
                    fail("only " + count + " of " + delays.length + " records arrived");
                }
            }
        }
        Arrays.sort(delays);
        double median = delays[delays.length / 2] / 1e6;
        double high = delays[delays.length * 99 / 100] / 1e6;
        System.out.printf(Locale.ROOT, "{\"p50\": %f, \"p99\": %f}%n", median, high);
    }

    /** Prints a line when it is warm. After a line of input, prints the longest time between two acknowledgements since then. */
    void steady() throws Exception {
        AtomicLong acknowledged = new AtomicLong();
        AtomicLong last = new AtomicLong();
        AtomicLong longest = new AtomicLong();
        Runnable measure = () -> {
            long now = System.nanoTime();
            long pause = now - last.getAndSet(now);
            long count = acknowledged.incrementAndGet();
            if (count == 2 * RATE) {
                System.out.println("warm");
            } else if (count > 2 * RATE) {
                longest.accumulateAndGet(pause, Math::max);
            }
        };
        producer.partitionsFor(topic);
        due = System.nanoTime();
        while (System.in.available() == 0) {
            pace(RATE);
            send(false, measure);
        }
        producer.flush();
        System.out.printf(Locale.ROOT, "{\"records\": %d, \"pause\": %f}%n", sent, longest.get() / 1e9);
    }

    void sendAt(int rate, int seconds, boolean isMeasured) {
        due = System.nanoTime();
        for (int count = 0; count < rate * seconds; count++) {
            pace(rate);
            send(isMeasured, () -> {});
        }
    }

    void pace(int rate) {
        due += SECOND / rate;
        LockSupport.parkNanos(due - System.nanoTime());
    }

    void send(boolean isMeasured, Runnable acknowledged) {
        byte[] value = payload.clone();
        ByteBuffer.wrap(value).put((byte) (isMeasured ? 1 : 0)).putLong(System.nanoTime());
        producer.send(new ProducerRecord<>(topic, (int) (sent++ % PARTITIONS), null, value), (place, error) -> {
            if (error != null) {
                fail("a record was not delivered: " + error);
            }
            acknowledged.run();
        });
    }

    static void fail(String why) {
        System.err.println(why);
        Runtime.getRuntime().halt(1);
    }
}
