package klamm.clients;

import static klamm.clients.Admins.get;
import static klamm.clients.Cluster.topic;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.IntPredicate;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The newer kinds of group: KIP-848 consumer groups and KIP-932 share groups. */
final class ModernGroups {
    private ModernGroups() {
    }

    static void promises(Suite suite) {
        suite.needs("consumer-groups-848", "group-848-rebalance", () -> Groups.rebalance("group.protocol", "consumer"));
        suite.needs("consumer-groups-848", "group-848-describe", ModernGroups::describe);
        String[] modern = {"group.protocol", "consumer"};
        suite.needs("consumer-groups-848", "group-848-migration", () -> Groups.rebalance(Groups.RANGE, modern));
        suite.needs("consumer-groups-848", "group-848-migration-cooperative", () -> Groups.rebalance(Groups.COOPERATIVE, modern));
        suite.needs("consumer-groups-848", "group-848-kill9", ModernGroups::consumerGroupKilled);
        suite.needs("share-groups", "share-group", ModernGroups::share);
        suite.needs("share-groups", "share-group-kill9", ModernGroups::shareGroupKilled);
        suite.needs("jobs", "share-jobs-kill9", ModernGroups::jobsKilled);
    }

    private static void describe() throws Exception {
        String topic = topic("modern", 4);
        String group = Cluster.unique("modern");
        try (Admin admin = Cluster.admin()) {
            var member = new Groups.Member(group, topic, ConcurrentHashMap.newKeySet(), "group.protocol", "consumer");
            Expect.eventually("the member owns all", () -> Groups.shared(topic, 4, member));
            var described = get(admin.describeConsumerGroups(List.of(group)).all()).get(group);
            Expect.equal(GroupType.CONSUMER, described.type(), "type");
            Expect.equal("Stable", described.groupState().toString(), "state");
            Expect.equal("uniform", described.partitionAssignor(), "assignor");
            Expect.equal(4, described.members().iterator().next().assignment().topicPartitions().size(), "partitions assigned");
            member.close();
            Expect.eventually("empty",
                () -> get(admin.describeConsumerGroups(List.of(group)).all()).get(group).groupState().toString().equals("Empty"));
        }
    }

    /**
     * Kills each node once, so that every coordinator and leader moves. Before each kill and after the last one, it writes 100 more
     * numbers to two partitions, and waits until their total has been read.
     */
    private static void betweenKills(String topic, IntPredicate hasRead) throws Exception {
        for (int kills = 0; kills <= Cluster.NODES; kills++) {
            if (kills > 0) {
                Cluster.control("kill9");
                Cluster.control("start");
            }
            int first = 100 * kills;
            Cluster.sendNumbers(topic, 0, first, first + 50);
            Cluster.sendNumbers(topic, 1, first + 50, first + 100);
            Expect.eventually("every record is read", () -> hasRead.test(first + 100));
        }
    }

    /** Two members read all records, without a rebalance. */
    private static void consumerGroupKilled() throws Exception {
        String topic = topic("modern", 2);
        String group = Cluster.unique("modern");
        Set<String> seen = ConcurrentHashMap.newKeySet();
        try (var one = new Groups.Member(group, topic, seen, "group.protocol", "consumer");
            var two = new Groups.Member(group, topic, seen, "group.protocol", "consumer")) {
            Expect.eventually("both share", () -> Groups.shared(topic, 2, one, two));
            var owned = List.of(Set.copyOf(one.owned), Set.copyOf(two.owned));
            int revocations = one.revocations.get() + two.revocations.get();
            betweenKills(topic, total -> seen.size() == total);
            Expect.equal(owned, List.of(one.owned, two.owned), "assignments");
            Expect.equal(revocations, one.revocations.get() + two.revocations.get(), "revocations");
        }
    }

    /** The only member of a new share group, which begins at the first record. */
    private static KafkaShareConsumer<String, String> worker(String topic, String... configs) throws Exception {
        String group = Cluster.unique("shared");
        try (Admin admin = Cluster.admin()) {
            Collection<AlterConfigOp> ops = new ArrayList<>();
            ops.add(new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET));
            Cluster.map(configs).forEach((name, value) -> ops.add(new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET)));
            get(admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), ops)).all());
            Cluster.settle();
        }
        var properties = Cluster.properties("group.id", group, "share.acknowledgement.mode", "explicit");
        var consumer = new KafkaShareConsumer<>(properties, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    /** A member gets all records. None is redelivered after its acknowledgement was confirmed. */
    private static void shareGroupKilled() throws Exception {
        String topic = topic("shared", 2);
        Set<String> received = new HashSet<>();
        Set<String> confirmed = new HashSet<>();
        try (var consumer = worker(topic)) {
            betweenKills(topic, total -> {
                List<String> values = new ArrayList<>();
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                    Expect.isTrue(!confirmed.contains(record.value()), "record " + record.value() + " must not be redelivered");
                    consumer.acknowledge(record, AcknowledgeType.ACCEPT);
                    values.add(record.value());
                }
                Collection<Optional<KafkaException>> errors = consumer.commitSync().values();
                if (errors.stream().allMatch(Optional::isEmpty)) {
                    confirmed.addAll(values);
                }
                received.addAll(values);
                return received.size() == total;
            });
        }
    }

    /** Every fifth number is scheduled. The others have their remainder as key. */
    private static void jobsKilled() throws Exception {
        String topic = topic("jobs", 1, "delivery.delay.max.ms", "60000");
        long start = System.currentTimeMillis();
        try (var producer = Cluster.producer("compression.type", "gzip")) {
            for (int number = 0; number < 100 * (Cluster.NODES + 1); number++) {
                var job = new ProducerRecord<>(topic, "" + number % 5, "" + number);
                if (number % 5 == 0) {
                    job.headers().add("klamm.deliver.at", Cluster.utf8("" + (start + 30 * number)));
                }
                producer.send(job);
            }
        }
        Set<Integer> received = new HashSet<>();
        Set<Integer> accepted = new HashSet<>();
        try (var consumer = worker(topic, "share.delivery.order", "key")) {
            for (int kills = 0; kills <= Cluster.NODES; kills++) {
                if (kills > 0) {
                    Cluster.control("kill9");
                    Cluster.control("start");
                }
                int total = 100 * (kills + 1);
                Expect.eventually("jobs are accepted", () -> {
                    Set<Integer> before = Set.copyOf(accepted);
                    for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                        int number = Integer.parseInt(record.value());
                        if (number % 5 == 0) {
                            Expect.isTrue(System.currentTimeMillis() >= start + 30 * number, number + " must not be early");
                        } else {
                            Expect.isTrue((number < 5 || before.contains(number - 5)) && !received.contains(number + 5), number + " must be in order");
                        }
                        if (received.add(number) && number % 7 == 0) {
                            consumer.acknowledge(record, AcknowledgeType.RELEASE);
                        } else {
                            consumer.acknowledge(record, AcknowledgeType.ACCEPT);
                            accepted.add(number);
                        }
                    }
                    consumer.commitSync();
                    return accepted.size() >= total;
                });
            }
        }
    }

    private static void share() throws Exception {
        String topic = topic("shared", 2);
        Cluster.sendNumbers(topic, 0, 0, 50);
        Cluster.sendNumbers(topic, 1, 50, 100);
        Set<String> accepted = new HashSet<>();
        List<String> released = new ArrayList<>();
        try (var consumer = worker(topic)) {
            Expect.eventually("every record is accepted", () -> {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                    if (record.value().endsWith("7") && record.deliveryCount().orElse((short) 0) == 1) {
                        consumer.acknowledge(record, AcknowledgeType.RELEASE);
                        released.add(record.value());
                    } else {
                        consumer.acknowledge(record, AcknowledgeType.ACCEPT);
                        Expect.isTrue(accepted.add(record.value()), "record " + record.value() + " must not be redelivered after it was accepted");
                    }
                }
                consumer.commitSync();
                return accepted.size() == 100;
            });
        }
        Expect.equal(10, released.size(), "records released and delivered again");
    }
}
