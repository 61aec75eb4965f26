package klamm.clients;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.Message;
import com.google.protobuf.util.JsonFormat;
import io.confluent.kafka.schemaregistry.avro.AvroSchema;
import io.confluent.kafka.schemaregistry.avro.AvroSchemaProvider;
import io.confluent.kafka.schemaregistry.avro.AvroSchemaUtils;
import io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import io.confluent.kafka.schemaregistry.client.SchemaRegistryClient;
import io.confluent.kafka.schemaregistry.client.rest.RestService;
import io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import io.confluent.kafka.schemaregistry.client.rest.entities.SchemaString;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchema;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchemaProvider;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchemaUtils;
import io.confluent.kafka.serializers.KafkaAvroDeserializer;
import io.confluent.kafka.serializers.KafkaAvroSerializer;
import io.confluent.kafka.serializers.protobuf.KafkaProtobufDeserializer;
import io.confluent.kafka.serializers.protobuf.KafkaProtobufSerializer;
import java.io.IOException;
import java.net.URI;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.everit.json.schema.loader.SchemaLoader;
import org.json.JSONObject;

/**
 * Confluent's registry client with empty caches, and its serializers for Avro and Protobuf. The bundles lack the
 * serializer for JSON Schema, so this class makes its calls with Confluent's client and frames the records itself.
 */
final class Registry {
    static final ObjectMapper JSON = new ObjectMapper();
    private static final int PREFIX_BYTES = 5;

    enum Format {
        AVRO("avsc", "shop.Address"),
        JSON("json", "https://example.com/address.json"),
        PROTOBUF("proto", "address.proto");

        private final String extension;
        /** How an order refers to the address. */
        private final SchemaReference address;

        Format(String extension, String reference) {
            this.extension = extension;
            this.address = new SchemaReference(reference, "address." + extension, 1);
        }

        String text(String name) throws IOException {
            return file(name + "." + extension);
        }
    }

    enum Mode { REGISTER, LOOKUP, LATEST }

    final RestService rest;
    private final SchemaRegistryClient client;

    Registry(List<String> urls, String... configs) {
        rest = new RestService(urls);
        client = new CachedSchemaRegistryClient(
            rest, 100, List.of(new AvroSchemaProvider(), new ProtobufSchemaProvider()), Cluster.map(configs), null);
    }

    /** Creates a client for a line of {@code HTTP_LOGINS}; see harness/credentials.py. */
    static Registry logIn(String kind, String url, String secret) throws IOException {
        var tls = Cluster.properties("ssl.truststore.type", "PEM", "ssl.truststore.location", System.getenv("AUTHORITY"));
        String[] configs = {};
        switch (kind) {
            case "basic" -> configs = new String[] {"basic.auth.credentials.source", "USER_INFO", "basic.auth.user.info", "alice:" + secret};
            case "bearer" -> configs = new String[] {"bearer.auth.credentials.source", "STATIC_TOKEN", "bearer.auth.token", secret};
            default -> tls.putAll(Cluster.map("ssl.keystore.type", "PEM", "ssl.keystore.location", secret));
        }
        Registry registry = new Registry(List.of(url), configs);
        try (var factory = new DefaultSslEngineFactory()) {
            factory.configure(new AdminClientConfig(tls).values());
            registry.rest.setSslSocketFactory(factory.sslContext().getSocketFactory());
        }
        return registry;
    }

    static JsonNode order(String name) throws IOException {
        return JSON.readTree(file("orders.json")).get(name);
    }

    private static String file(String name) throws IOException {
        return Files.readString(Path.of(System.getenv("SCHEMAS"), name));
    }

    int registerText(String subject, Format format, String text) throws Exception {
        return rest.registerSchema(text, format.name(), List.of(), subject);
    }

    /** Registers a version of the order from its file. */
    int register(String subject, Format format, String name) throws Exception {
        return rest.registerSchema(format.text(name), format.name(), references(format), subject);
    }

    private List<SchemaReference> references(Format format) throws Exception {
        registerText(format.address.getSubject(), format, format.text("address"));
        return List.of(format.address);
    }

    byte[] serialize(String topic, Format format, String name, Mode mode) throws Exception {
        Map<String, Object> configs = configs();
        configs.put("auto.register.schemas", mode == Mode.REGISTER);
        configs.put("use.latest.version", mode == Mode.LATEST);
        String order = order(name).toString();
        var address = Map.of(format.address.getName(), format.text("address"));
        return switch (format) {
            case AVRO -> {
                var schema = new AvroSchema(format.text(name), List.of(format.address), address, null).rawSchema();
                Object record = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().jsonDecoder(schema, order));
                yield new KafkaAvroSerializer(client, configs).serialize(topic, record);
            }
            case PROTOBUF -> {
                var schema = new ProtobufSchema(format.text(name), List.of(format.address), address, null, null);
                yield new KafkaProtobufSerializer<>(client, configs).serialize(topic, (Message) ProtobufSchemaUtils.toObject(order, schema));
            }
            case JSON -> {
                int id = jsonSchemaId(topic + "-value", name, mode);
                validate(id, order);
                byte[] payload = Cluster.utf8(order);
                yield ByteBuffer.allocate(PREFIX_BYTES + payload.length).put((byte) 0).putInt(id).put(payload).array();
            }
        };
    }

    JsonNode deserialize(String topic, Format format, byte[] value) throws Exception {
        return JSON.readTree(switch (format) {
            case AVRO -> AvroSchemaUtils.toJson(new KafkaAvroDeserializer(client, configs()).deserialize(topic, value));
            case PROTOBUF -> {
                Message message = new KafkaProtobufDeserializer<>(client, configs()).deserialize(topic, value);
                yield Cluster.utf8(JsonFormat.printer().print(message));
            }
            case JSON -> {
                String order = new String(value, PREFIX_BYTES, value.length - PREFIX_BYTES, StandardCharsets.UTF_8);
                validate(schemaId(value), order);
                yield Cluster.utf8(order);
            }
        });
    }

    static int schemaId(byte[] value) {
        Expect.equal((byte) 0, value[0], "magic byte");
        return ByteBuffer.wrap(value).getInt(1);
    }

    /** The serializers demand a URL, although they use the client that they get. */
    private Map<String, Object> configs() {
        return new HashMap<>(Map.of("schema.registry.url", rest.getBaseUrls().current()));
    }

    private int jsonSchemaId(String subject, String name, Mode mode) throws Exception {
        return switch (mode) {
            case REGISTER -> register(subject, Format.JSON, name);
            case LOOKUP -> rest.lookUpSubjectVersion(Format.JSON.text(name), "JSON", references(Format.JSON), subject, false).getId();
            case LATEST -> rest.getLatestVersion(subject).getId();
        };
    }

    private void validate(int id, String order) throws Exception {
        SchemaString schema = rest.getId(id);
        var loader = SchemaLoader.builder().schemaJson(new JSONObject(schema.getSchemaString()));
        loader.schemaClient(url -> {
            throw new AssertionError("the registry returned no reference for " + url);
        });
        for (SchemaReference reference : schema.getReferences()) {
            String text = rest.getVersion(reference.getSubject(), reference.getVersion()).getSchema();
            loader.registerSchemaByURI(URI.create(reference.getName()), new JSONObject(text));
        }
        loader.build().load().build().validate(new JSONObject(order));
    }
}
