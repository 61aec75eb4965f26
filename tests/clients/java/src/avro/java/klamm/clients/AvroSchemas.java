package klamm.clients;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;

/** Generates an Avro schema in one of its many spellings, and small changes of it. */
final class AvroSchemas {
    private static final JsonNodeFactory NODES = JsonNodeFactory.instance;
    private static final List<String> PRIMITIVES =
        List.of("null", "boolean", "int", "long", "float", "double", "bytes", "string");

    private final Random random;
    /** The full names of the finished types, which later fields can use. */
    private final List<String> defined = new ArrayList<>();
    private int names;

    AvroSchemas(long seed) {
        // The first numbers of neighbouring seeds are alike.
        random = new Random(new Random(seed).nextLong());
    }

    ObjectNode schema() {
        return record("", 3);
    }

    /** A copy with one change, which may be compatible, incompatible or invalid. */
    ObjectNode changed(ObjectNode schema) {
        ObjectNode copy = schema.deepCopy();
        List<JsonNode> lists = new ArrayList<>();
        collect(copy, "fields", lists);
        ArrayNode fields = (ArrayNode) oneOf(lists);
        int position = random.nextInt(fields.size());
        ObjectNode field = (ObjectNode) fields.get(position);
        List<JsonNode> symbols = new ArrayList<>();
        collect(copy, "symbols", symbols);
        switch (random.nextInt(symbols.isEmpty() ? 7 : 9)) {
            case 0 -> fields.remove(position);
            case 1 -> fields.add(field("added", "", 0));
            case 2 -> field.put("type", oneOf(PRIMITIVES)).remove("default");
            case 3 -> field.set("type", NODES.arrayNode().add(oneOf(PRIMITIVES)).add(field.get("type")));
            case 4 -> field.put("name", "renamed");
            case 5 -> {
                field.putArray("aliases").add(field.get("name"));
                field.put("name", "renamed");
            }
            case 6 -> copy.put("name", copy.get("name").asText() + "Renamed");
            default -> ((ArrayNode) oneOf(symbols)).add("ADDED");
        }
        return copy;
    }

    private static void collect(JsonNode node, String key, List<JsonNode> into) {
        if (node.has(key)) {
            into.add(node.get(key));
        }
        node.forEach(child -> collect(child, key, into));
    }

    private JsonNode type(String space, int depth) {
        return switch (random.nextInt(depth == 0 ? 6 : 11)) {
            case 0, 1 -> NODES.textNode(oneOf(PRIMITIVES));
            case 2 -> decorated(NODES.objectNode().put("type", oneOf(PRIMITIVES)));
            case 3 -> NODES.textNode(defined.isEmpty() ? "long" : oneOf(defined));
            case 4 -> enumeration(space);
            case 5 -> {
                ObjectNode fixed = NODES.objectNode().put("type", "fixed").put("size", random.nextInt(5));
                yield finished(fixed, name(fixed, space));
            }
            case 6 -> decorated(NODES.objectNode().put("type", "array").set("items", type(space, depth - 1)));
            case 7 -> decorated(NODES.objectNode().put("type", "map").set("values", type(space, depth - 1)));
            case 8 -> record(space, depth - 1);
            default -> union(space, depth - 1);
        };
    }

    private ObjectNode record(String enclosing, int depth) {
        ObjectNode record = NODES.objectNode().put("type", "record");
        String name = name(record, enclosing);
        String space = name.substring(0, Math.max(name.lastIndexOf('.'), 0));
        ArrayNode fields = record.putArray("fields");
        for (int left = 1 + random.nextInt(4); left > 0; left--) {
            fields.add(field("f" + left, space, depth));
        }
        return finished(record, name);
    }

    private ObjectNode field(String name, String space, int depth) {
        JsonNode type = type(space, depth);
        ObjectNode field = NODES.objectNode().put("name", name).set("type", type);
        JsonNode value = defaultOf(type);
        if (value != null && random.nextBoolean()) {
            field.set("default", value);
        }
        if (random.nextInt(5) == 0) {
            field.put("order", oneOf(List.of("ascending", "descending", "ignore")));
        }
        if (random.nextInt(5) == 0) {
            field.putArray("aliases").add(name + "_old").add(name + "_before");
        }
        return decorated(field);
    }

    /** Null if the type needs more than a simple value. */
    private JsonNode defaultOf(JsonNode type) {
        if (type.isArray()) {
            return defaultOf(type.get(0));
        }
        return switch (type.path("type").asText(type.asText())) {
            case "null" -> NODES.nullNode();
            case "boolean" -> NODES.booleanNode(random.nextBoolean());
            case "int" -> NODES.numberNode(random.nextInt());
            case "long" -> NODES.numberNode(random.nextLong());
            case "float", "double" -> NODES.numberNode(oneOf(List.of(0.0, -1.5, 0.0004, 1e7, 1.25e-20)));
            case "bytes" -> NODES.textNode("\u0000\u00ff");
            case "string" -> NODES.textNode("\"é\n€");
            case "enum" -> type.get("symbols").get(0);
            case "array" -> NODES.arrayNode();
            case "map" -> NODES.objectNode();
            default -> null;
        };
    }

    private ObjectNode enumeration(String space) {
        ObjectNode enumeration = NODES.objectNode().put("type", "enum");
        enumeration.putArray("symbols").add("B").add("A").add("C");
        if (random.nextBoolean()) {
            enumeration.put("default", "A");
        }
        return finished(enumeration, name(enumeration, space));
    }

    private ArrayNode union(String space, int depth) {
        ArrayNode union = NODES.arrayNode();
        Set<String> labels = new HashSet<>();
        for (int left = 1 + random.nextInt(4); left > 0; left--) {
            int known = defined.size();
            JsonNode branch = type(space, depth);
            String label = branch.path("name").asText(branch.path("type").asText(branch.asText()));
            if (!branch.isArray() && labels.add(label.substring(label.lastIndexOf('.') + 1))) {
                union.add(branch);
            } else {
                defined.subList(known, defined.size()).clear();
            }
        }
        return union.isEmpty() ? union.add("null") : union;
    }

    /** Names a type, and returns its full name. */
    private String name(ObjectNode type, String enclosing) {
        String simple = "T" + names++;
        String space = oneOf(List.of(enclosing, enclosing, "shop", "org.shop.v1"));
        String full = space.isEmpty() ? simple : space + "." + simple;
        if (random.nextBoolean()) {
            type.put("name", full);
        } else if (space.equals(enclosing) && random.nextBoolean()) {
            type.put("name", simple);
        } else {
            type.put("name", simple).put("namespace", space);
        }
        if (random.nextInt(5) == 0) {
            type.putArray("aliases").add("Old" + simple).add("other.Old" + simple);
        }
        return full;
    }

    private ObjectNode finished(ObjectNode type, String name) {
        if (name.contains(".")) {
            defined.add(name);
        }
        return decorated(type);
    }

    /** Adds a doc and properties at times, and shuffles the attributes. */
    private ObjectNode decorated(ObjectNode node) {
        if (random.nextInt(4) == 0) {
            node.put("doc", oneOf(List.of("", "Größe\t\"1\"", "a/b\u007f")));
        }
        if (random.nextInt(4) == 0) {
            node.put("x", random.nextInt(100) / 8.0).putObject("tags").put("b", 1).putArray("a").addNull();
        }
        List<Map.Entry<String, JsonNode>> attributes = new ArrayList<>(node.properties());
        Collections.shuffle(attributes, random);
        ObjectNode shuffled = NODES.objectNode();
        attributes.forEach(attribute -> shuffled.set(attribute.getKey(), attribute.getValue()));
        return shuffled;
    }

    private <T> T oneOf(List<T> choices) {
        return choices.get(random.nextInt(choices.size()));
    }
}
