package klamm.clients;

import static klamm.clients.Registry.order;
import static klamm.clients.Registry.schemaId;

import com.fasterxml.jackson.databind.JsonNode;
import io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import klamm.clients.Registry.Format;
import klamm.clients.Registry.Mode;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Confluent's serializers register, find and read schemas, also while a node is killed. */
public final class Schemas {
    private static final List<String> URLS =
        Arrays.stream(System.getenv("ADDRESSES").split(",")).map(address -> "http://" + address).toList();
    private static final int WRITERS = 3;

    private Schemas() {
    }

    public static void main(String[] args) {
        Suite suite = new Suite();
        for (Format format : Format.values()) {
            String name = format.name().toLowerCase(Locale.ROOT);
            suite.needs("schema-registry", "schema-" + name, () -> evolution(format));
            suite.needs("schema-registry", "schema-lookup-" + name, () -> lookup(format));
            suite.needs("rest-proxy", "schema-rest-" + name, () -> restProxy(format, name.replace("json", "jsonschema")));
        }
        for (String line : System.getenv("HTTP_LOGINS").split("\n")) {
            String[] words = line.split("\t");
            suite.needs("http-logins", "schema-login-" + words[0], () -> logIn(words[0], words[1], words[2], words[3]));
        }
        suite.needs("schema-registry", "schema-kill9", Schemas::kill9);
        System.exit(0);
    }

    /** The client starts with a random node, so writes and the reads after them use different nodes. */
    private static Registry connect() {
        return new Registry(URLS);
    }

    /** Returns the HTTP status of a call, or 0 if there was no response. */
    private static int status(Callable<?> call) throws Exception {
        try {
            call.call();
            return 200;
        } catch (IOException lost) {
            return 0;
        } catch (Exception error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (cause instanceof RestClientException refused) {
                    return refused.getStatus();
                }
            }
            throw error;
        }
    }

    private static void send(String topic, byte[]... values) throws Exception {
        try (var producer = Cluster.bytesProducer()) {
            for (byte[] value : values) {
                producer.send(new ProducerRecord<>(topic, value)).get(30, TimeUnit.SECONDS);
            }
        }
    }

    private static List<JsonNode> readOrders(String topic, Format format) throws Exception {
        List<JsonNode> orders = new ArrayList<>();
        try (var consumer = Cluster.bytesConsumer("fetch.max.wait.ms", "50")) {
            for (var record : Cluster.readAll(consumer, Cluster.partitions(topic, 1))) {
                orders.add(connect().deserialize(topic, format, record.value()));
            }
        }
        return orders;
    }

    private static byte[] write(String topic, Format format, String name, Mode mode) throws Exception {
        return connect().serialize(topic, format, name, mode);
    }

    private static void evolution(Format format) throws Exception {
        String topic = Cluster.topic("schema", 1);
        send(topic, write(topic, format, "first", Mode.REGISTER), write(topic, format, "second", Mode.REGISTER));
        Expect.equal(409, status(() -> write(topic, format, "incompatible", Mode.REGISTER)), "status of an incompatible schema");
        Expect.equal(List.of(1, 2), connect().rest.getAllVersions(topic + "-value"), "versions");
        Expect.equal(List.of(order("first"), order("second")), readOrders(topic, format), "orders");
    }

    private static void lookup(Format format) throws Exception {
        String topic = Cluster.topic("lookup", 1);
        Expect.equal(404, status(() -> write(topic, format, "first", Mode.LOOKUP)), "status of an unknown schema");
        var ids = List.of(schemaId(write(topic, format, "first", Mode.REGISTER)), connect().register(topic + "-value", format, "second"));
        byte[] first = write(topic, format, "first", Mode.LOOKUP);
        byte[] second = write(topic, format, "second", Mode.LATEST);
        Expect.equal(ids, List.of(schemaId(first), schemaId(second)), "ids");
        send(topic, first, second);
        Expect.equal(List.of(order("first"), order("second")), readOrders(topic, format), "orders");
    }

    /** The REST proxy decodes the serializer's record, and the deserializer that of the proxy. */
    private static void restProxy(Format format, String media) throws Exception {
        String topic = Cluster.topic("rest", 1);
        byte[] value = write(topic, format, "second", Mode.REGISTER);
        send(topic, value);
        String url = URLS.get(0) + "/topics/" + topic;
        String body = "{\"value_schema_id\":" + schemaId(value) + ",\"records\":[{\"value\":" + order("second") + "}]}";
        call(HttpRequest.newBuilder(URI.create(url))
            .header("Content-Type", "application/vnd.kafka." + media + ".v2+json")
            .POST(HttpRequest.BodyPublishers.ofString(body)));
        var expected = List.of(order("second"), order("second"));
        Expect.equal(expected, readOrders(topic, format), "orders");
        JsonNode records = call(HttpRequest.newBuilder(URI.create(url + "/partitions/0/records?offset=0")));
        Expect.equal(expected, records.findValues("value"), "orders of the REST proxy");
    }

    private static JsonNode call(HttpRequest.Builder request) throws Exception {
        var response = HttpClient.newHttpClient().send(request.build(), HttpResponse.BodyHandlers.ofString());
        Expect.equal(200, response.statusCode(), "status of " + response.body());
        return Registry.JSON.readTree(response.body());
    }

    /** Uses no topic, so that it also works while the bootstrap node is down. */
    private static void roundTrip(Format format, Callable<Registry> connect) throws Exception {
        String topic = Cluster.unique("trip");
        byte[] value = connect.call().serialize(topic, format, "first", Mode.REGISTER);
        Expect.equal(order("first"), connect.call().deserialize(topic, format, value), "order");
    }

    private static void logIn(String kind, String url, String right, String wrong) throws Exception {
        roundTrip(Format.AVRO, () -> Registry.logIn(kind, url, right));
        Registry stranger = Registry.logIn(kind, url, wrong);
        Expect.equal(kind.equals("certificate") ? 0 : 401, status(stranger.rest::getAllSubjects), "status with a wrong secret");
    }

    /** Registers a new schema, and retries after temporary errors. */
    private static void registerNew(Format format, Map<String, Integer> ids) throws Exception {
        String name = Cluster.unique("Address").replace("-", "");
        String text = format.text("address").replace("Address", name);
        Expect.eventually("a registration", () -> {
            int status = status(() -> ids.put(name, connect().registerText(name, format, text)));
            Expect.isTrue(status == 200 || status == 0 || status >= 500, "status of a registration: " + status);
            return status == 200;
        });
    }

    private static void killWhileRegistering(Format format, Map<String, Integer> ids) throws Exception {
        AtomicBoolean enough = new AtomicBoolean();
        List<FutureTask<Void>> writers = new ArrayList<>();
        for (int i = 0; i < WRITERS; i++) {
            writers.add(new FutureTask<>(() -> {
                while (!enough.get()) {
                    registerNew(format, ids);
                }
                return null;
            }));
            new Thread(writers.get(i)).start();
        }
        try {
            waitForMore("registrations before the kill", ids, writers);
            Cluster.control("kill9");
            if (Cluster.NODES == 1) {
                Cluster.control("start");
            }
            waitForMore("registrations after the kill", ids, writers);
        } finally {
            enough.set(true);
        }
        for (var writer : writers) {
            writer.get();
        }
    }

    private static void waitForMore(String what, Map<String, Integer> ids, List<FutureTask<Void>> writers) throws Exception {
        int goal = ids.size() + 10;
        Expect.eventually(what, () -> ids.size() >= goal || writers.stream().anyMatch(FutureTask::isDone));
    }

    /** Kills a node for each format. In a cluster of three, one of them leads the schemas' topic. */
    private static void kill9() throws Exception {
        Map<String, Integer> ids = new ConcurrentHashMap<>();
        for (Format format : Format.values()) {
            killWhileRegistering(format, ids);
            roundTrip(format, Schemas::connect);
            Cluster.control("start");
        }
        Expect.equal(ids.size(), Set.copyOf(ids.values()).size(), "distinct ids");
        for (String url : URLS) {
            var rest = new Registry(List.of(url)).rest;
            for (var entry : ids.entrySet()) {
                String name = entry.getKey();
                Expect.isTrue(rest.getId(entry.getValue()).getSchemaString().contains(name), url + ": " + entry.getValue() + " is not " + name);
                var latest = rest.getLatestVersion(name);
                Expect.equal(List.of(entry.getValue(), 1), List.of(latest.getId(), latest.getVersion()), url + ": id and version of " + name);
            }
        }
    }
}
