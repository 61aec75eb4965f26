package klamm.clients;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.ByteArrayOutputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.Decoder;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.Encoder;
import org.apache.avro.io.EncoderFactory;
import org.apache.avro.util.RandomData;

/** Compares klamm's Avro with Java's on generated schemas: canonical texts, verdicts and records. */
public final class Avro {
    private static final int SCHEMAS = 400;
    private static final int CHANGES = 3;
    private static final int SCHEMAS_WITH_RECORDS = 150;
    private static final int RECORDS = 3;
    private static final int PREFIX_BYTES = 5;
    private static final String PLAIN = "application/json";
    private static final String BINARY = "application/vnd.kafka.binary.v2+json";
    private static final String AVRO = "application/vnd.kafka.avro.v2+json";
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    private Avro() {
    }

    public static void main(String[] arguments) {
        Suite suite = new Suite("avro-" + Schema.class.getPackage().getImplementationVersion());
        suite.needs("schema-registry", "format-avro-schemas", Avro::schemas);
        suite.needs("rest-proxy", "format-avro-records", Avro::records);
    }

    private static void schemas() throws Exception {
        int compatible = 0;
        for (int seed = 0; seed < SCHEMAS; seed++) {
            AvroSchemas generator = new AvroSchemas(seed);
            ObjectNode text = generator.schema();
            Schema old = new Schema.Parser().parse(text.toString());
            String subject = "avro-" + UUID.randomUUID();
            JsonNode stored = post("/subjects/" + subject + "/versions", PLAIN, Map.of("schema", text.toString()));
            Expect.equal(old.toString(), stored.get("schema").asText(), "the canonical text of " + text);
            for (int change = 0; change < CHANGES; change++) {
                String changed = generator.changed(text).toString();
                String path = "/compatibility/subjects/" + subject + "/versions?verbose=true";
                JsonNode verdict = post(path, PLAIN, Map.of("schema", changed));
                boolean expected = canRead(changed, old);
                Expect.equal(expected, verdict.get("is_compatible").asBoolean(),
                    "whether " + changed + " reads " + old + " " + verdict.get("messages"));
                compatible += expected ? 1 : 0;
            }
        }
        int all = SCHEMAS * CHANGES;
        Expect.isTrue(compatible > all / 5 && compatible < all * 4 / 5, compatible + " changes are compatible");
    }

    private static boolean canRead(String reader, Schema writer) {
        try {
            Schema parsed = new Schema.Parser().parse(reader);
            return SchemaCompatibility.checkReaderWriterCompatibility(parsed, writer).getType()
                == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE;
        } catch (AvroRuntimeException invalid) {
            return false;
        }
    }

    /** klamm turns Java's bytes into JSON, and Java's JSON into bytes. Java must read the same values from both. */
    private static void records() throws Exception {
        String topic = "avro-" + UUID.randomUUID();
        String cluster = get("/v3/clusters", PLAIN).at("/data/0/cluster_id").asText();
        post("/v3/clusters/" + cluster + "/topics", PLAIN, Map.of("topic_name", topic, "partitions_count", 1));
        send("PUT", "/config/" + topic + "-value", PLAIN, "{\"compatibility\":\"NONE\"}");
        for (int seed = 0; seed < SCHEMAS_WITH_RECORDS; seed++) {
            Schema schema = new Schema.Parser().parse(new AvroSchemas(seed).schema().toString());
            String versions = "/subjects/" + topic + "-value/versions";
            int id = post(versions, PLAIN, Map.of("schema", schema.toString())).get("id").asInt();
            List<Object> values = new ArrayList<>();
            List<Map<String, byte[]>> asBytes = new ArrayList<>();
            List<String> asJson = new ArrayList<>();
            for (Object value : new RandomData(schema, RECORDS, seed)) {
                ByteArrayOutputStream bytes = new ByteArrayOutputStream();
                bytes.write(ByteBuffer.allocate(PREFIX_BYTES).put((byte) 0).putInt(id).array());
                write(schema, value, EncoderFactory.get().binaryEncoder(bytes, null));
                asBytes.add(Map.of("value", bytes.toByteArray()));
                values.add(fromBytes(schema, bytes.toByteArray()));
                ByteArrayOutputStream json = new ByteArrayOutputStream();
                write(schema, value, EncoderFactory.get().jsonEncoder(schema, json));
                asJson.add("{\"value\":" + json.toString(StandardCharsets.UTF_8) + "}");
            }
            JsonNode decoded = readBack(topic, post("/topics/" + topic, BINARY, Map.of("records", asBytes)), AVRO);
            String body = "{\"value_schema_id\":" + id + ",\"records\":" + asJson + "}";
            JsonNode encoded = readBack(topic, send("POST", "/topics/" + topic, AVRO, body), BINARY);
            for (int at = 0; at < RECORDS; at++) {
                String json = decoded.get(at).get("value").toString();
                Object read = read(schema, DecoderFactory.get().jsonDecoder(schema, json));
                Expect.equal(values.get(at), read, "a decoded record of " + schema);
                byte[] bytes = encoded.get(at).get("value").binaryValue();
                Expect.equal(values.get(at), fromBytes(schema, bytes), "an encoded record of " + schema);
            }
        }
    }

    private static JsonNode readBack(String topic, JsonNode produced, String format) throws Exception {
        JsonNode offset = produced.at("/offsets/0/offset");
        return get("/topics/" + topic + "/partitions/0/records?offset=" + offset, format);
    }

    private static void write(Schema schema, Object value, Encoder encoder) throws Exception {
        new GenericDatumWriter<>(schema).write(value, encoder);
        encoder.flush();
    }

    private static Object fromBytes(Schema schema, byte[] bytes) throws Exception {
        return read(schema, DecoderFactory.get().binaryDecoder(bytes, PREFIX_BYTES, bytes.length - PREFIX_BYTES, null));
    }

    private static Object read(Schema schema, Decoder decoder) throws Exception {
        return new GenericDatumReader<>(schema).read(null, decoder);
    }

    private static JsonNode get(String path, String format) throws Exception {
        return answer(request(path).header("Accept", format));
    }

    private static JsonNode post(String path, String format, Object body) throws Exception {
        return send("POST", path, format, JSON.writeValueAsString(body));
    }

    private static JsonNode send(String method, String path, String format, String body) throws Exception {
        return answer(request(path).header("Content-Type", format).method(method, HttpRequest.BodyPublishers.ofString(body)));
    }

    private static HttpRequest.Builder request(String path) {
        return HttpRequest.newBuilder(URI.create("http://" + System.getenv("BOOTSTRAP") + path));
    }

    private static JsonNode answer(HttpRequest.Builder request) throws Exception {
        HttpResponse<String> response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
        Expect.isTrue(response.statusCode() < 300, response + ": " + response.body());
        return JSON.readTree(response.body());
    }
}
