import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.google.protobuf.Descriptors.Descriptor;
import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.Message;
import io.apicurio.registry.resolver.ParsedSchema;
import io.apicurio.registry.resolver.ParsedSchemaImpl;
import io.apicurio.registry.resolver.SchemaLookupResult;
import io.apicurio.registry.resolver.SchemaParser;
import io.apicurio.registry.resolver.SchemaResolver;
import io.apicurio.registry.resolver.client.RegistryClientFacade;
import io.apicurio.registry.resolver.data.Record;
import io.apicurio.registry.resolver.strategy.ArtifactReference;
import io.apicurio.registry.resolver.strategy.ArtifactReferenceResolverStrategy;
import io.apicurio.registry.serde.avro.AvroKafkaDeserializer;
import io.apicurio.registry.serde.avro.AvroKafkaSerializer;
import io.apicurio.registry.serde.config.SerdeConfig;
import io.apicurio.registry.serde.data.SerdeMetadata;
import io.apicurio.registry.serde.jsonschema.JsonSchemaKafkaDeserializer;
import io.apicurio.registry.serde.jsonschema.JsonSchemaKafkaSerializer;
import io.apicurio.registry.serde.protobuf.ProtobufKafkaDeserializer;
import io.apicurio.registry.serde.protobuf.ProtobufKafkaSerializer;
import io.apicurio.registry.serde.protobuf.ProtobufSchemaParser;
import io.apicurio.registry.utils.protobuf.schema.ProtobufSchema;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.BinaryEncoder;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serializer;

/**
 * Values in Java with a schema registry (tests/README.md): by Apicurio's serializers in Confluent's
 * form, or, with the argument "plain", by Apache Avro and the five bytes in front.
 */
public class SchemasDriver {
    private static final ObjectMapper JSON = new ObjectMapper();

    private final boolean isPlain;
    private Registry registry;

    private SchemasDriver(boolean isPlain) {
        this.isPlain = isPlain;
    }

    public static void main(String[] arguments) throws Exception {
        PrintStream answers = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        System.setOut(System.err);
        SchemasDriver driver = new SchemasDriver(arguments.length > 0 && arguments[0].equals("plain"));
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        String line;
        while ((line = commands.readLine()) != null) {
            ObjectNode answer = JSON.createObjectNode();
            try {
                answer.set("ok", JSON.valueToTree(driver.run(JSON.readTree(line))));
            } catch (Throwable error) {
                error.printStackTrace();
                answer.put("error", error.getClass().getSimpleName() + ": " + error.getMessage());
            }
            answers.println(answer);
            answers.flush();
        }
        Runtime.getRuntime().halt(0);
    }

    private Object run(JsonNode command) throws Exception {
        String topic = command.path("topic").asText();
        String format = command.path("format").asText();
        switch (command.get("op").asText()) {
            case "connect":
                registry = new Registry(command.get("registry").asText());
                return null;
            case "write": {
                String schema = command.get("schema").asText();
                Object value = value(format, schema, command.get("value"));
                byte[] bytes = isPlain
                        ? write(topic, (GenericRecord) value)
                        : serialize(format, topic, schema, value);
                return HexFormat.of().formatHex(bytes);
            }
            case "read": {
                byte[] bytes = HexFormat.of().parseHex(command.get("bytes").asText());
                return shown(isPlain ? read(bytes) : deserialize(format, topic, bytes));
            }
            default:
                throw new IllegalArgumentException("unknown command");
        }
    }

    /** A value as programs have it. */
    private static Object value(String format, String schema, JsonNode value) throws Exception {
        switch (format) {
            case "avro": {
                Schema parsed = new Schema.Parser().parse(schema);
                return new GenericDatumReader<GenericRecord>(parsed)
                        .read(null, DecoderFactory.get().jsonDecoder(parsed, value.toString()));
            }
            case "json":
                return value;
            default: {
                Descriptor descriptor = firstMessage(schema);
                DynamicMessage.Builder message = DynamicMessage.newBuilder(descriptor);
                for (FieldDescriptor field : descriptor.getFields()) {
                    JsonNode given = value.get(field.getName());
                    boolean isLong = field.getJavaType() == FieldDescriptor.JavaType.LONG;
                    message.setField(field, isLong ? (Object) given.asLong() : given.asText());
                }
                return message.build();
            }
        }
    }

    /** And back. */
    private static Object shown(Object value) throws Exception {
        if (value instanceof Message) {
            Map<String, Object> members = new TreeMap<>();
            ((Message) value).getAllFields().forEach((field, member) -> members.put(field.getName(), member));
            return members;
        }
        // Avro's records say what they are as JSON.
        return value instanceof JsonNode ? value : JSON.readTree(value.toString());
    }

    private static Descriptor firstMessage(String schema) {
        byte[] text = schema.getBytes(StandardCharsets.UTF_8);
        ProtobufSchema parsed = new ProtobufSchemaParser<Message>().parseSchema(text, Map.of());
        return parsed.getFileDescriptor().getMessageTypes().get(0);
    }

    /** What protoc would make of the file that the suite has, as far as a deserializer asks for it. */
    public static class Order {
        private static final Descriptor DESCRIPTOR = firstMessage(
                "syntax = \"proto3\"; package shop; message Order { int64 id = 1; string note = 2; }");

        public static Message parseFrom(InputStream bytes) throws IOException {
            return DynamicMessage.parseFrom(DESCRIPTOR, bytes);
        }
    }

    private Map<String, Object> settings(Resolver<?, ?> resolver) {
        return new HashMap<>(Map.of("apicurio.registry.schema-resolver", resolver));
    }

    @SuppressWarnings("unchecked")
    private byte[] serialize(String format, String topic, String schema, Object value) {
        Serializer<?> made;
        switch (format) {
            case "avro":
                made = new AvroKafkaSerializer<GenericRecord>();
                break;
            case "json":
                made = new JsonSchemaKafkaSerializer<JsonNode>();
                break;
            default:
                made = new ProtobufKafkaSerializer<Message>();
        }
        try (Serializer<Object> serializer = (Serializer<Object>) made) {
            serializer.configure(settings(new Resolver<>(registry, format, schema)), false);
            return serializer.serialize(topic, value);
        }
    }

    private Object deserialize(String format, String topic, byte[] bytes) {
        Map<String, Object> settings = settings(new Resolver<>(registry, format, null));
        Deserializer<?> made;
        switch (format) {
            case "avro":
                made = new AvroKafkaDeserializer<GenericRecord>();
                break;
            case "json":
                made = new JsonSchemaKafkaDeserializer<JsonNode>();
                break;
            default:
                made = new ProtobufKafkaDeserializer<Message>();
                settings.put(SerdeConfig.DESERIALIZER_SPECIFIC_VALUE_RETURN_CLASS, Order.class);
        }
        try (Deserializer<?> deserializer = made) {
            deserializer.configure(settings, false);
            return deserializer.deserialize(topic, bytes);
        }
    }

    private byte[] write(String topic, GenericRecord value) throws Exception {
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        DataOutputStream out = new DataOutputStream(bytes);
        out.writeByte(0);
        out.writeInt(registry.register(topic, "avro", value.getSchema().toString()));
        BinaryEncoder encoder = EncoderFactory.get().directBinaryEncoder(out, null);
        new GenericDatumWriter<GenericRecord>(value.getSchema()).write(value, encoder);
        return bytes.toByteArray();
    }

    private GenericRecord read(byte[] bytes) throws Exception {
        Schema schema = new Schema.Parser().parse(registry.schema(ByteBuffer.wrap(bytes, 1, 4).getInt()));
        return new GenericDatumReader<GenericRecord>(schema)
                .read(null, DecoderFactory.get().binaryDecoder(bytes, 5, bytes.length - 5, null));
    }

    /** The registry's API. */
    private static class Registry {
        private final HttpClient http = HttpClient.newHttpClient();
        private final String url;

        Registry(String url) {
            this.url = url;
        }

        int register(String topic, String format, String schema) throws Exception {
            String body = JSON.createObjectNode()
                    .put("schema", schema)
                    .put("schemaType", format.toUpperCase(Locale.ROOT))
                    .toString();
            HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(url + "/subjects/" + topic + "-value/versions"))
                    .header("Content-Type", "application/vnd.schemaregistry.v1+json");
            return call(request.POST(HttpRequest.BodyPublishers.ofString(body))).get("id").asInt();
        }

        String schema(long id) throws Exception {
            return call(HttpRequest.newBuilder(URI.create(url + "/schemas/ids/" + id))).get("schema").asText();
        }

        private JsonNode call(HttpRequest.Builder request) throws Exception {
            HttpResponse<String> answer = http.send(request.build(), HttpResponse.BodyHandlers.ofString());
            if (answer.statusCode() != 200) {
                throw new IllegalStateException(answer.statusCode() + " " + answer.body());
            }
            return JSON.readTree(answer.body());
        }
    }

    /** Apicurio's own client asks an API of Apicurio's. */
    private static class Resolver<S, T> implements SchemaResolver<S, T> {
        private final Registry registry;
        private final String format;
        /** For data that does not bring its own. */
        private final String schema;
        private SchemaParser<S, T> parser;

        Resolver(Registry registry, String format, String schema) {
            this.registry = registry;
            this.format = format;
            this.schema = schema;
        }

        @Override
        public void configure(Map<String, ?> settings, SchemaParser<S, T> parser) {
            this.parser = parser;
        }

        @Override
        public SchemaParser<S, T> getSchemaParser() {
            return parser;
        }

        @Override
        public SchemaLookupResult<S> resolveSchema(Record<T> data) {
            try {
                ParsedSchema<S> found =
                        parser.supportsExtractSchemaFromData() ? parser.getSchemaFromData(data) : parsed(schema);
                String text = new String(found.getRawSchema(), StandardCharsets.UTF_8);
                String topic = ((SerdeMetadata) data.metadata()).getTopic();
                return found(found, registry.register(topic, format, text));
            } catch (Exception error) {
                throw new IllegalStateException(error);
            }
        }

        @Override
        public SchemaLookupResult<S> resolveSchemaByArtifactReference(ArtifactReference reference) {
            try {
                Long id = reference.getContentId() != null ? reference.getContentId() : reference.getGlobalId();
                return found(parsed(registry.schema(id)), id);
            } catch (Exception error) {
                throw new IllegalStateException(error);
            }
        }

        private ParsedSchema<S> parsed(String text) {
            byte[] raw = text.getBytes(StandardCharsets.UTF_8);
            return new ParsedSchemaImpl<S>().setParsedSchema(parser.parseSchema(raw, Map.of())).setRawSchema(raw);
        }

        private SchemaLookupResult<S> found(ParsedSchema<S> schema, long id) {
            return SchemaLookupResult.<S>builder().parsedSchema(schema).globalId(id).contentId(id).build();
        }

        @Override
        public void setClientFacade(RegistryClientFacade client) {}

        @Override
        public void setArtifactResolverStrategy(ArtifactReferenceResolverStrategy<S, T> strategy) {}

        @Override
        public void reset() {}

        @Override
        public void close() {}
    }
}
