import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.Properties;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.TopologyTestDriver;
import org.apache.kafka.streams.kstream.Branched;
import org.apache.kafka.streams.kstream.CogroupedKStream;
import org.apache.kafka.streams.kstream.EmitStrategy;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KGroupedStream;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.KTable;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.SessionWindows;
import org.apache.kafka.streams.kstream.SlidingWindows;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.Suppressed.BufferConfig;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.Windowed;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.ProcessorSupplier;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.Stores;
import org.apache.kafka.streams.state.WindowStore;
import org.apache.kafka.streams.test.TestRecord;

/**
 * Runs generated topologies in the test driver of Kafka Streams. The stages are those of
 * crates/sdk/streams/tests/it/generated_topologies/plan.rs.
 *
 * <p>A case is a line with the names of its stages, a line per record, and an empty line. A record has a topic, a
 * key, a value and a timestamp, separated by tabs. The output of a case is its records and an empty line.
 * The only argument is the state directory.
 */
public final class GeneratedTopologies {
    private static final Duration SIZE = Duration.ofMillis(10);
    private static final Duration GRACE = Duration.ofMillis(4);
    private static final JoinWindows JOIN = JoinWindows.ofTimeDifferenceAndGrace(GRACE, GRACE);
    private static final TimeWindows TUMBLING = TimeWindows.ofSizeAndGrace(SIZE, GRACE);
    private static final SessionWindows SESSIONS = SessionWindows.ofInactivityGapAndGrace(GRACE, GRACE);
    private static final SlidingWindows SLIDING = SlidingWindows.ofTimeDifferenceAndGrace(SIZE, GRACE);
    private static final Duration DAY = Duration.ofDays(1);

    private GeneratedTopologies() {}

    private static String keyOf(long number) {
        return "key-" + Math.floorMod(number, 5);
    }

    private static long or(Long number, long absent) {
        return Objects.requireNonNullElse(number, absent);
    }

    private static KGroupedStream<String, Long> grouped(KStream<String, Long> input) {
        return input.groupByKey(Grouped.with(Serdes.String(), Serdes.Long()));
    }

    private static KStream<String, Long> updates(KTable<String, Long> table) {
        return table.toStream().mapValues(value -> or(value, -1));
    }

    private static KStream<String, Long> windowUpdates(KTable<Windowed<String>, Long> table) {
        return table.toStream().map((key, sum) -> KeyValue.pair(key.key(), or(sum, -1) + 100 * key.window().start()));
    }

    private static KStream<String, Long> differences(StreamsBuilder builder, String name, KStream<String, Long> input) {
        builder.addStateStore(
                Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore(name), Serdes.String(), Serdes.Long()));
        ProcessorSupplier<String, Long, String, Long> processor = () -> new ContextualProcessor<>() {
            @Override
            public void process(Record<String, Long> record) {
                KeyValueStore<String, Long> store = context().getStateStore(name);
                long difference = record.value() - or(store.get(record.key()), 0);
                store.put(record.key(), record.value());
                context().forward(record.withValue(difference));
            }
        };
        return input.repartition().process(processor, name);
    }

    private static CogroupedKStream<String, Long> cogrouped(KStream<String, Long> input, KStream<String, Long> other) {
        return grouped(input)
                .<Long>cogroup((key, number, sum) -> sum + number)
                .cogroup(grouped(other), (key, number, sum) -> sum - number);
    }

    private static KStream<String, Long> branchedAndMerged(KStream<String, Long> input) {
        List<KStream<String, Long>> branches = new ArrayList<>();
        input.split()
                .branch((key, number) -> number % 2 == 0, Branched.withConsumer(branches::add))
                .defaultBranch(Branched.withConsumer(branches::add));
        return branches.get(0).merge(branches.get(1).mapValues(number -> number + 2));
    }

    private static KTable<String, Long> versioned(String name, KStream<String, Long> rows) {
        return rows.toTable(Materialized.<String, Long>as(Stores.persistentVersionedKeyValueStore(name, DAY)));
    }

    /** With the default retention, some windows expire before their final result is emitted. */
    private static Materialized<String, Long, WindowStore<Bytes, byte[]>> retained(String name) {
        return Materialized.<String, Long, WindowStore<Bytes, byte[]>>as(name).withRetention(DAY);
    }

    private static KStream<String, Long> stage(
            StreamsBuilder builder, String kind, String name, KStream<String, Long> input) {
        if (kind.equals("GlobalLookup")) {
            return input.leftJoin(builder.<String, Long>globalTable(name),
                    (key, number) -> keyOf(number), (Long number, Long row) -> number + or(row, 0));
        }

        KStream<String, Long> other = builder.stream(name);
        return switch (kind) {
            case "Filter" -> input.filter((key, number) -> number % 7 != 0);
            case "Rekey", "Batches" -> input.selectKey((key, number) -> keyOf(number));
            case "FlatMap" -> input.flatMapValues(number -> List.of(number, number + 1));
            case "Merge" -> input.merge(other);
            case "Reduce" -> updates(grouped(input).reduce(Long::sum));
            case "Processor" -> differences(builder, name, input);
            case "TableLookup" -> input.leftJoin(other.toTable(), (number, row) -> number + or(row, 0));
            case "TableJoin" -> updates(
                    grouped(input).reduce(Long::sum).leftJoin(other.toTable(), (sum, row) -> sum - or(row, 0)));
            case "Regroup" -> updates(grouped(input).reduce(Long::sum)
                    .groupBy((key, sum) -> KeyValue.pair(keyOf(sum), sum))
                    .reduce(Long::sum, (sum, number) -> sum - number));
            case "WindowJoin" -> input.join(other, (Long left, Long right) -> left + right, JOIN);
            case "Hopping" -> windowUpdates(grouped(input)
                    .windowedBy(TimeWindows.ofSizeAndGrace(SIZE, SIZE).advanceBy(SIZE.dividedBy(2)))
                    .reduce(Long::sum));
            case "Cogroup" -> updates(cogrouped(input, other).aggregate(() -> 0L));
            case "ForeignKeyJoin" -> updates(grouped(input).reduce(Long::sum)
                    .join(other.toTable(), (Long sum) -> keyOf(sum), Long::sum));
            case "Suppress" -> updates(grouped(input).reduce(Long::sum)
                    .suppress(Suppressed.untilTimeLimit(SIZE, BufferConfig.unbounded())));
            case "SuppressUntilClosed" -> windowUpdates(grouped(input).windowedBy(TUMBLING).reduce(Long::sum)
                    .suppress(Suppressed.untilWindowCloses(BufferConfig.unbounded())));
            case "OnClose" -> windowUpdates(grouped(input).windowedBy(TUMBLING)
                    .emitStrategy(EmitStrategy.onWindowClose())
                    .reduce(Long::sum, retained(name)));
            case "Sessions" -> windowUpdates(grouped(input).windowedBy(SESSIONS).reduce(Long::sum));
            case "Sliding" -> windowUpdates(grouped(input).windowedBy(SLIDING).reduce(Long::sum));
            case "OuterJoin" -> input.outerJoin(other, (Long left, Long right) -> or(left, 100) + or(right, 200), JOIN);
            case "Branch" -> branchedAndMerged(input);
            case "Count" -> updates(input.groupBy((key, number) -> keyOf(number)).count());
            case "TableFilter" -> updates(grouped(input).reduce(Long::sum).filter((key, sum) -> sum % 3 != 0));
            case "InnerLookup" -> input.join(other.toTable(), (Long number, Long row) -> number + row);
            case "VersionedLookup" -> input.leftJoin(versioned(name, other), (number, row) -> number + or(row, 0));
            case "InnerTableJoin" -> updates(
                    grouped(input).reduce(Long::sum).join(other.toTable(), (sum, row) -> sum - row));
            case "OuterTableJoin" -> updates(grouped(input).reduce(Long::sum)
                    .outerJoin(other.toTable(), (sum, row) -> or(sum, 100) - or(row, 0)));
            case "LeftForeignKeyJoin" -> updates(grouped(input).reduce(Long::sum)
                    .leftJoin(other.toTable(), (Long sum) -> keyOf(sum), (Long sum, Long row) -> sum + or(row, 0)));
            case "SuppressBounded" -> updates(grouped(input).reduce(Long::sum)
                    .suppress(Suppressed.untilTimeLimit(SIZE, BufferConfig.maxRecords(2).emitEarlyWhenFull())));
            case "CogroupWindows" -> windowUpdates(cogrouped(input, other).windowedBy(TUMBLING).aggregate(() -> 0L));
            case "SessionsOnClose" -> windowUpdates(grouped(input).windowedBy(SESSIONS)
                    .emitStrategy(EmitStrategy.onWindowClose())
                    // The in-memory store emits sessions with the same end in another order.
                    .reduce(Long::sum, Materialized.as(Materialized.StoreType.ROCKS_DB)));
            case "CogroupSessions" -> windowUpdates(cogrouped(input, other).windowedBy(SESSIONS)
                    .aggregate(() -> 0L, (key, left, right) -> left + right));
            case "SlidingOnClose" -> windowUpdates(grouped(input).windowedBy(SLIDING)
                    .emitStrategy(EmitStrategy.onWindowClose())
                    .reduce(Long::sum, retained(name)));
            case "LeftJoin" -> input.leftJoin(other, (Long left, Long right) -> left + or(right, 200), JOIN);
            default -> throw new IllegalArgumentException("unknown stage " + kind);
        };
    }

    private static Properties settings(String stateDirectory) {
        Properties settings = new Properties();
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "generated-" + ProcessHandle.current().pid());
        settings.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, "127.0.0.1:1");
        settings.put(StreamsConfig.STATE_DIR_CONFIG, stateDirectory);
        settings.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        settings.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.LongSerde.class);
        settings.put(StreamsConfig.DSL_STORE_SUPPLIERS_CLASS_CONFIG,
                BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
        // Every change is emitted, and as soon as it is due.
        settings.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        settings.put(StreamsConfig.InternalConfig.EMIT_INTERVAL_MS_KSTREAMS_OUTER_JOIN_SPURIOUS_RESULTS_FIX, 0L);
        settings.put(StreamsConfig.InternalConfig.EMIT_INTERVAL_MS_KSTREAMS_WINDOWED_AGGREGATION, 0L);
        return settings;
    }

    private static void runCase(List<String> kinds, Properties settings, BufferedReader in, PrintStream out)
            throws IOException {
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, Long> numbers = builder.stream("numbers");
        for (int index = 0; index < kinds.size(); index++) {
            if (index == kinds.size() - 1) {
                numbers.to("untimed");
            }
            numbers = stage(builder, kinds.get(index), "side-" + index, numbers);
        }
        numbers.to("timed");

        try (TopologyTestDriver driver = new TopologyTestDriver(builder.build(), settings, Instant.EPOCH)) {
            for (String line = in.readLine(); !line.isEmpty(); line = in.readLine()) {
                String[] fields = line.split("\t");
                driver.createInputTopic(fields[0], new StringSerializer(), new LongSerializer())
                        .pipeInput(fields[1], Long.valueOf(fields[2]), Long.parseLong(fields[3]));
            }
            for (String topic : List.of("untimed", "timed")) {
                var output = driver.createOutputTopic(topic, new StringDeserializer(), new LongDeserializer());
                for (TestRecord<String, Long> record : output.readRecordsToList()) {
                    out.println(topic + "\t" + record.key() + "\t" + record.value() + "\t" + record.timestamp());
                }
            }
        }
        // A case without output is not an empty line alone, which would merge with its neighbours.
        out.println("end");
        out.println();
    }

    public static void main(String[] arguments) throws IOException {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        PrintStream out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            runCase(Arrays.asList(line.split(" ")), settings(arguments[0]), in, out);
        }
        out.flush();
    }
}
