import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.function.BiConsumer;
import java.util.regex.Pattern;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.Deserializer;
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
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.EmitStrategy;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KGroupedStream;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.KTable;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.Repartitioned;
import org.apache.kafka.streams.kstream.SessionWindows;
import org.apache.kafka.streams.kstream.SlidingWindows;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.Suppressed.BufferConfig;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.Windowed;
import org.apache.kafka.streams.kstream.WindowedSerdes;
import org.apache.kafka.streams.processor.PunctuationType;
import org.apache.kafka.streams.processor.StreamPartitioner;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.ProcessorContext;
import org.apache.kafka.streams.processor.api.ProcessorSupplier;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.Stores;
import org.apache.kafka.streams.state.WindowStore;
import org.apache.kafka.streams.test.TestRecord;

/**
 * Runs generated topologies in the test driver of Kafka Streams. The stages are those of
 * crates/sdk/streams/tests/it/generated_topologies/operators.rs.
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
    private static final TimeWindows HOPPING = TimeWindows.ofSizeAndGrace(SIZE, SIZE).advanceBy(SIZE.dividedBy(2));

    /**
     * The last stages that run in a second driver, which stands for the task behind a repartition topic. One driver has
     * only one task, and so one stream time for all its topics.
     */
    private static final Set<String> IN_OWN_TASK = Set.of("Offsets", "WindowStore", "StreamTimer", "TwoTimers",
            "PeriodTimer", "WatermarkWindows", "ChainedWindows", "DynamicSink", "TimeWindowedSink");

    /** The key of the records that close the last windows, in place of a watermark. */
    private static final String CLOSING_KEY = "closing";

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

    private static KStream<String, Long> process(KStream<String, Long> input,
            BiConsumer<Record<String, Long>, ProcessorContext<String, Long>> action, String... stores) {
        ProcessorSupplier<String, Long, String, Long> processor = () -> new ContextualProcessor<>() {
            @Override
            public void process(Record<String, Long> record) {
                action.accept(record, context());
            }
        };
        return input.process(processor, stores);
    }

    // The interface's only abstract method is the deprecated one.
    @SuppressWarnings("removal")
    private static StreamPartitioner<String, Long> byNumber() {
        return (topic, key, number, count) -> Optional.of(Set.of(Math.floorMod(number, 5) % count));
    }

    private static void addStore(StreamsBuilder builder, String name) {
        builder.addStateStore(
                Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore(name), Serdes.String(), Serdes.Long()));
    }

    private static KStream<String, Long> differences(StreamsBuilder builder, String name, KStream<String, Long> input) {
        addStore(builder, name);
        return process(input, (record, context) -> {
            KeyValueStore<String, Long> store = context.getStateStore(name);
            long difference = record.value() - or(store.get(record.key()), 0);
            store.put(record.key(), record.value());
            context.forward(record.withValue(difference));
        }, name);
    }

    private static KStream<String, Long> throughHeader(KStream<String, Long> input) {
        KStream<String, Long> moved = process(input, (record, context) -> {
            byte[] number = ByteBuffer.allocate(Long.BYTES).putLong(record.value()).array();
            context.forward(record.withValue(0L).withHeaders(new RecordHeaders().add("number", number)));
        });
        return process(moved.repartition(), (record, context) -> context.forward(
                record.withValue(ByteBuffer.wrap(record.headers().lastHeader("number").value()).getLong())));
    }

    private static KStream<String, Long> recentSums(StreamsBuilder builder, String name, KStream<String, Long> input) {
        var windows = Stores.inMemoryWindowStore(name, Duration.ofMillis(15), Duration.ofMillis(5), false);
        builder.addStateStore(Stores.windowStoreBuilder(windows, Serdes.String(), Serdes.Long()));
        return process(input, (record, context) -> {
            WindowStore<String, Long> store = context.getStateStore(name);
            long start = record.timestamp() / 5 * 5;
            store.put(record.key(), record.value() + or(store.fetch(record.key(), start), 0), start);

            long total = 0;
            try (var recent = store.fetch(record.key(), start - 20, start)) {
                while (recent.hasNext()) {
                    total += recent.next().value;
                }
            }
            context.forward(record.withValue(total));
        }, name);
    }

    /** This side never restarts, so a timer fires once per period without a stored period. */
    private static KStream<String, Long> timedSums(
            StreamsBuilder builder, String kind, String name, KStream<String, Long> input) {
        addStore(builder, name);
        ProcessorSupplier<String, Long, String, Long> processor = () -> new ContextualProcessor<>() {
            private KeyValueStore<String, Long> sums;

            @Override
            public void init(ProcessorContext<String, Long> context) {
                super.init(context);
                sums = context.getStateStore(name);
                context.schedule(SIZE, PunctuationType.STREAM_TIME, this::emit);
                if (kind.equals("TwoTimers")) {
                    context.schedule(Duration.ofMillis(7), PunctuationType.WALL_CLOCK_TIME, this::emit);
                }
            }

            @Override
            public void process(Record<String, Long> record) {
                sums.put(record.key(), record.value() + or(sums.get(record.key()), 0));
            }

            private void emit(long now) {
                List<KeyValue<String, Long>> all = new ArrayList<>();
                try (var entries = sums.all()) {
                    entries.forEachRemaining(all::add);
                }
                for (KeyValue<String, Long> sum : all) {
                    context().forward(new Record<>(sum.key, sum.value, now));
                    if (sum.value % 2 == 0) {
                        sums.delete(sum.key);
                    }
                }
            }
        };
        return input.process(processor, name);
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

    private static KStream<String, Long> finalSums(String name, TimeWindows windows, KStream<String, Long> input) {
        return windowUpdates(grouped(input).windowedBy(windows)
                .emitStrategy(EmitStrategy.onWindowClose())
                .reduce(Long::sum, retained(name)));
    }

    private static KStream<String, Long> stage(
            StreamsBuilder builder, String kind, String name, KStream<String, Long> input) {
        return switch (kind) {
            case "GlobalLookup" -> input.leftJoin(builder.<String, Long>globalTable(name),
                    (key, number) -> keyOf(number), (Long number, Long row) -> number + or(row, 0));
            case "InnerGlobalLookup" -> input.join(builder.<String, Long>globalTable(name),
                    (key, number) -> keyOf(number), (Long number, Long row) -> number + row);
            case "TopicLookup" -> input.leftJoin(
                    builder.<String, Long>table(name), (Long number, Long row) -> number + or(row, 0));
            case "PatternMerge" -> input.merge(builder.stream(Pattern.compile(name + ".*")));
            case "ExtractedMerge" -> input.merge(
                    builder.stream(name, Consumed.<String, Long>with((record, previous) -> (Long) record.value())));
            default -> stageWithStream(builder, kind, name, input);
        };
    }

    private static void lastStage(StreamsBuilder builder, String kind, String name, KStream<String, Long> input) {
        switch (kind) {
            case "DynamicSink" -> input.to((key, number, context) -> number % 2 == 0 ? "timed" : "timed-odd");
            case "TimeWindowedSink" -> grouped(input).windowedBy(TUMBLING).reduce(Long::sum).toStream().to(
                    "timed", Produced.keySerde(WindowedSerdes.timeWindowedSerdeFrom(String.class, SIZE.toMillis())));
            default -> stage(builder, kind, name, input).to("timed");
        }
    }

    private static KStream<String, Long> stageWithStream(
            StreamsBuilder builder, String kind, String name, KStream<String, Long> input) {
        KStream<String, Long> other = builder.stream(name);
        return switch (kind) {
            case "Filter" -> input.filter((key, number) -> number % 7 != 0);
            case "Rekey", "Batches" -> input.selectKey((key, number) -> keyOf(number));
            case "FlatMap" -> input.flatMapValues(number -> List.of(number, number + 1));
            case "Merge" -> input.merge(other);
            case "Reduce" -> updates(grouped(input).reduce(Long::sum));
            case "Processor" -> differences(builder, name, input.repartition());
            case "TableLookup" -> input.leftJoin(other.toTable(), (number, row) -> number + or(row, 0));
            case "TableJoin" -> updates(
                    grouped(input).reduce(Long::sum).leftJoin(other.toTable(), (sum, row) -> sum - or(row, 0)));
            case "Regroup" -> updates(grouped(input).reduce(Long::sum)
                    .groupBy((key, sum) -> KeyValue.pair(keyOf(sum), sum))
                    .reduce(Long::sum, (sum, number) -> sum - number));
            case "WindowJoin" -> input.join(other, (Long left, Long right) -> left + right, JOIN);
            case "Hopping" -> windowUpdates(grouped(input).windowedBy(HOPPING).reduce(Long::sum));
            case "Cogroup" -> updates(cogrouped(input, other).aggregate(() -> 0L));
            case "ForeignKeyJoin" -> updates(grouped(input).reduce(Long::sum)
                    .join(other.toTable(), (Long sum) -> keyOf(sum), Long::sum));
            case "Suppress" -> updates(grouped(input).reduce(Long::sum)
                    .suppress(Suppressed.untilTimeLimit(SIZE, BufferConfig.unbounded())));
            case "SuppressUntilClosed" -> windowUpdates(grouped(input).windowedBy(TUMBLING).reduce(Long::sum)
                    .suppress(Suppressed.untilWindowCloses(BufferConfig.unbounded())));
            case "OnClose", "WatermarkWindows" -> finalSums(name, TUMBLING, input);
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
            case "TryMap" -> input.peek((key, number) -> {})
                    .filter((key, number) -> number % 7 != 0)
                    .mapValues(number -> number + 1);
            case "Map" -> input.map((key, number) -> KeyValue.pair(keyOf(number), number + 1));
            case "FlatMapKeys" -> input.flatMap((key, number) ->
                    List.of(KeyValue.pair(keyOf(number), number), KeyValue.pair(keyOf(number + 1), number + 1)));
            case "Headers" -> throughHeader(input);
            case "PartitionedSink" -> {
                input.to(name, Produced.streamPartitioner(byNumber()));
                yield differences(builder, name, other.selectKey((key, number) -> keyOf(number)));
            }
            case "RepartitionInto" -> {
                differences(builder, name, input.repartition(Repartitioned.numberOfPartitions(2))).to(name);
                yield other;
            }
            case "RegroupCount" -> updates(grouped(input).reduce(Long::sum)
                    .groupBy((key, sum) -> KeyValue.pair(keyOf(sum), sum))
                    .count());
            case "HoppingCount" -> windowUpdates(grouped(input).windowedBy(HOPPING).count());
            case "SessionCount" -> windowUpdates(grouped(input).windowedBy(SESSIONS).count());
            case "SuppressUntilClosedBounded" -> windowUpdates(grouped(input).windowedBy(TUMBLING).reduce(Long::sum)
                    .suppress(Suppressed.untilWindowCloses(BufferConfig.maxRecords(1000).shutDownWhenFull())));
            case "Offsets" -> process(input, (record, context) -> context.forward(
                    record.withValue(record.value() + 100 * context.recordMetadata().orElseThrow().offset())));
            case "WindowStore" -> recentSums(builder, name, input);
            case "StreamTimer", "TwoTimers", "PeriodTimer" -> timedSums(builder, kind, name, input);
            case "ChainedWindows" -> finalSums(name + "-longer",
                    TimeWindows.ofSizeAndGrace(SIZE.multipliedBy(2), SIZE.multipliedBy(2)),
                    finalSums(name, TUMBLING, input));
            default -> throw new IllegalArgumentException("unknown stage " + kind);
        };
    }

    private static Properties settings(String application, String stateDirectory) {
        Properties settings = new Properties();
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, application + "-" + ProcessHandle.current().pid());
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

    private static TopologyTestDriver driver(StreamsBuilder builder, String application, String stateDirectory) {
        return new TopologyTestDriver(builder.build(), settings(application, stateDirectory), Instant.EPOCH);
    }

    private static void send(TopologyTestDriver driver, String topic, String key, long value, long timestamp) {
        driver.createInputTopic(topic, new StringSerializer(), new LongSerializer()).pipeInput(key, value, timestamp);
    }

    private static List<TestRecord<String, Long>> read(
            TopologyTestDriver driver, String topic, Deserializer<String> keys) {
        return driver.createOutputTopic(topic, keys, new LongDeserializer()).readRecordsToList();
    }

    private static void print(String topic, List<TestRecord<String, Long>> records, PrintStream out) {
        for (TestRecord<String, Long> record : records) {
            if (!record.key().equals(CLOSING_KEY)) {
                out.println(topic + "\t" + record.key() + "\t" + record.value() + "\t" + record.timestamp());
            }
        }
    }

    private static void runCase(List<String> kinds, String stateDirectory, BufferedReader in, PrintStream out)
            throws IOException {
        int lastIndex = kinds.size() - 1;
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, Long> numbers = builder.stream("numbers");
        for (int index = 0; index < lastIndex; index++) {
            numbers = stage(builder, kinds.get(index), "side-" + index, numbers);
        }
        numbers.to("untimed");

        String last = kinds.get(lastIndex);
        boolean hasOwnTask = IN_OWN_TASK.contains(last);
        StreamsBuilder lastBuilder = hasOwnTask ? new StreamsBuilder() : builder;
        lastStage(lastBuilder, last, "side-" + lastIndex, hasOwnTask ? lastBuilder.stream("untimed") : numbers);

        try (TopologyTestDriver first = driver(builder, "generated", stateDirectory);
                TopologyTestDriver second = hasOwnTask ? driver(lastBuilder, "last", stateDirectory) : null) {
            if (hasOwnTask) {
                second.advanceWallClockTime(Duration.ofMillis(100));
            }
            for (String line = in.readLine(); !line.isEmpty(); line = in.readLine()) {
                String[] fields = line.split("\t");
                send(first, fields[0], fields[1], Long.parseLong(fields[2]), Long.parseLong(fields[3]));
                List<TestRecord<String, Long>> untimed = read(first, "untimed", new StringDeserializer());
                print("untimed", untimed, out);
                if (hasOwnTask) {
                    untimed.forEach(it -> send(second, "untimed", it.key(), it.value(), it.timestamp()));
                    second.advanceWallClockTime(Duration.ofMillis(2));
                }
            }
            if (last.equals("WatermarkWindows") || last.equals("ChainedWindows")) {
                send(second, "untimed", CLOSING_KEY, 0, 10_000);
                send(second, "untimed", CLOSING_KEY, 0, 20_000);
            }

            Deserializer<String> hex = (topic, bytes) -> HexFormat.of().formatHex(bytes);
            Deserializer<String> keys = last.equals("TimeWindowedSink") ? hex : new StringDeserializer();
            for (String topic : List.of("timed", "timed-odd")) {
                print("timed", read(hasOwnTask ? second : first, topic, keys), out);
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
            runCase(Arrays.asList(line.split(" ")), arguments[0], in, out);
        }
        out.flush();
    }
}
