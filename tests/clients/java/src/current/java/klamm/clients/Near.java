package klamm.clients;

import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.ProducerRecord;

/** A consumer reads from the follower in its rack (KIP-392). */
final class Near {
    private Near() {
    }

    static void promises(Suite suite) {
        suite.needs("several nodes", "read-from-follower", Near::readFromFollower);
    }

    /** The follower serves committed records. When it dies, the consumer continues at its position. */
    private static void readFromFollower() throws Exception {
        String topic = Cluster.unique("near");
        Cluster.control("followers/create/" + topic);
        try (var producer = Cluster.producer("transactional.id", topic)) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic, 0, null, "aborted")).get(30, TimeUnit.SECONDS);
            producer.abortTransaction();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic, 0, null, "committed"));
            producer.commitTransaction();
        }
        try (var consumer = Cluster.consumer("client.rack", "rack-3", "isolation.level", "read_committed", "auto.offset.reset", "none")) {
            var partitions = Cluster.partitions(topic, 1);
            consumer.assign(partitions);
            consumer.seek(partitions.get(0), 0);
            Expect.equal(List.of("committed"), Cluster.values(Cluster.take(consumer, 1)), "values from the follower");
            Cluster.control("followers/check/" + topic);
            Cluster.control("followers/kill9/" + topic);
            Expect.equal(Cluster.numbers(0, 2), Cluster.values(Cluster.take(consumer, 2)), "values after the kill");
        }
        Cluster.control("followers/end/" + topic);
    }
}
