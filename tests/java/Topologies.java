import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.function.Consumer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.TestInputTopic;
import org.apache.kafka.streams.TopologyTestDriver;
import org.apache.kafka.streams.kstream.Branched;
import org.apache.kafka.streams.kstream.EmitStrategy;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.KTable;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.SessionWindows;
import org.apache.kafka.streams.kstream.SlidingWindows;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.Suppressed.BufferConfig;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.Windowed;
import org.apache.kafka.streams.processor.PunctuationType;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.ProcessorContext;
import org.apache.kafka.streams.processor.api.ProcessorSupplier;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.KeyValueIterator;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.Stores;
import org.apache.kafka.streams.state.WindowStore;
import org.apache.kafka.streams.test.TestRecord;

/**
 * What Kafka Streams makes of records, by its own test driver. A line of input names a topology; each
 * after it is a record for it: topic, key, value (~ is null) and time, with tabs between; an empty one ends
 * them. What comes out is written the same way.
 *
 * With the address of a cluster and a folder, topologies run there instead, one after the other. A line names an
 * application and its topology, with a tab between; it runs until the next line comes, and its name is written
 * when it has ended.
 */
public final class Topologies {
    private static final Map<String, Consumer<StreamsBuilder>> ALL = new TreeMap<>();

    private static void topology(String name, Consumer<StreamsBuilder> topology) {
        ALL.put(name, topology);
    }

    private static Duration ms(long millis) {
        return Duration.ofMillis(millis);
    }

    private static KStream<String, String> a(StreamsBuilder builder) {
        return builder.stream("a");
    }

    private static KStream<String, String> b(StreamsBuilder builder) {
        return builder.stream("b");
    }

    private static KTable<String, String> ta(StreamsBuilder builder) {
        return builder.table("a", Materialized.as("ta"));
    }

    private static KTable<String, String> tb(StreamsBuilder builder) {
        return builder.table("b", Materialized.as("tb"));
    }

    /** By default some windows are dropped before they are told of. */
    private static <V> Materialized<String, V, WindowStore<Bytes, byte[]>> kept() {
        return Materialized.<String, V, WindowStore<Bytes, byte[]>>as("kept").withRetention(Duration.ofDays(1));
    }

    private static String text(Object key) {
        if (key instanceof Windowed<?> windowed) {
            return windowed.key() + "@" + windowed.window().start() + ".." + windowed.window().end();
        }
        return (String) key;
    }

    private static void out(KTable<?, ?> table) {
        table.toStream()
                .map((key, value) -> KeyValue.pair(text(key), value == null ? null : value.toString()))
                .to("out");
    }

    private static String add(String sum, String value) {
        return String.valueOf(Integer.parseInt(sum) + Integer.parseInt(value));
    }

    private static String subtract(String sum, String value) {
        return String.valueOf(Integer.parseInt(sum) - Integer.parseInt(value));
    }

    private static boolean isEven(Object number) {
        return Long.parseLong(number.toString()) % 2 == 0;
    }

    /** One of the keys of the records, or none. */
    private static String foreign(String value) {
        int number = value == null ? 5 : Integer.parseInt(value);
        return number == 5 ? null : List.of("x", "y", "xy").get(number % 3);
    }

    static {
        topology("filter", it -> a(it).filter((key, value) -> value != null && isEven(value)).to("out"));
        topology("map", it -> a(it).map((key, value) -> KeyValue.pair(value, key)).to("out"));
        topology("map values", it -> a(it).mapValues((key, value) -> key + value).to("out"));
        topology("flat map", it -> a(it)
                .flatMap((key, value) -> List.of(KeyValue.pair(key, "1"), KeyValue.pair("x", value)))
                .to("out"));
        topology("flat map values", it -> a(it)
                .flatMapValues((key, value) -> value == null ? List.of() : List.of(value, value + value))
                .to("out"));
        topology("select key", it -> a(it).selectKey((key, value) -> value + key).to("out"));
        topology("branch", it -> {
            Map<String, KStream<String, String>> branches = a(it).split()
                    .branch((key, value) -> value == null, Branched.as("1"))
                    .branch((key, value) -> isEven(value), Branched.as("2"))
                    .noDefaultBranch();
            branches.values().forEach(branch -> branch.mapValues(value -> value + "!").to("out"));
        });
        topology("merge", it -> a(it).mapValues(value -> "a" + value).merge(b(it)).to("out"));
        topology("repartition", it -> a(it).selectKey((key, value) -> "k" + value).repartition().to("out"));
        topology("to table", it -> out(a(it).toTable(Materialized.as("t")).mapValues(value -> value + "!")));
        topology("two ways", it -> {
            KStream<String, String> all = a(it);
            all.mapValues(value -> "1" + value).to("out");
            all.mapValues(value -> "2" + value).to("out");
        });

        topology("count", it -> out(a(it).groupByKey().count()));
        topology("count by new key", it -> out(a(it).groupBy((key, value) -> value).count()));
        topology("reduce", it -> out(a(it).groupByKey().reduce((old, next) -> old + next)));
        topology("aggregate", it -> out(a(it).groupByKey().aggregate(() -> "0", (key, next, sum) -> add(sum, next))));
        topology("cogroup", it -> out(a(it).groupByKey()
                .<String>cogroup((key, next, sum) -> add(sum, next))
                .cogroup(b(it).groupByKey(), (key, next, sum) -> subtract(sum, next))
                .aggregate(() -> "0")));
        topology("cogroup by new keys", it -> out(a(it).groupBy((key, value) -> value)
                .<String>cogroup((key, next, sum) -> add(sum, next))
                .cogroup(b(it).groupByKey(), (key, next, sum) -> sum + next)
                .aggregate(() -> "1")));
        topology("cogroup tumbling", it -> out(a(it).groupByKey()
                .<String>cogroup((key, next, sum) -> add(sum, next))
                .cogroup(b(it).groupByKey(), (key, next, sum) -> subtract(sum, next))
                .windowedBy(TimeWindows.ofSizeAndGrace(ms(10), ms(7)))
                .aggregate(() -> "0")));
        topology("cogroup sessions", it -> out(a(it).groupByKey()
                .<String>cogroup((key, next, sum) -> add(sum, next))
                .cogroup(b(it).groupByKey(), (key, next, sum) -> subtract(sum, next))
                .windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(5), ms(10)))
                .aggregate(() -> "0", (key, one, other) -> add(one, other))));
        topology("count and map", it -> out(a(it).groupByKey().count().mapValues(count -> "n" + count)));
        topology("count twice", it -> out(a(it).groupByKey().count()
                .toStream().groupBy((key, count) -> count.toString(), Grouped.with(Serdes.String(), Serdes.Long()))
                .count()));

        topology("tumbling", it -> out(a(it).groupByKey()
                .windowedBy(TimeWindows.ofSizeAndGrace(ms(10), ms(7))).count()));
        topology("tumbling without grace", it -> out(a(it).groupByKey()
                .windowedBy(TimeWindows.ofSizeWithNoGrace(ms(10))).count()));
        topology("tumbling reduce", it -> out(a(it).groupByKey()
                .windowedBy(TimeWindows.ofSizeAndGrace(ms(15), ms(5))).reduce((old, next) -> old + next)));
        topology("tumbling aggregate", it -> out(a(it).groupBy((key, value) -> value)
                .windowedBy(TimeWindows.ofSizeAndGrace(ms(15), ms(5)))
                .aggregate(() -> "0", (key, next, sum) -> add(sum, next))));
        topology("tumbling on close", it -> out(a(it).groupByKey()
                .windowedBy(TimeWindows.ofSizeAndGrace(ms(10), ms(7)))
                .emitStrategy(EmitStrategy.onWindowClose()).count(kept())));
        topology("tumbling suppressed", it -> out(a(it).groupByKey(Grouped.with(Serdes.String(), Serdes.String()))
                .windowedBy(TimeWindows.ofSizeAndGrace(ms(10), ms(7))).count()
                .suppress(Suppressed.untilWindowCloses(BufferConfig.unbounded()))));
        topology("hopping", it -> out(a(it).groupByKey()
                .windowedBy(TimeWindows.ofSizeAndGrace(ms(12), ms(7)).advanceBy(ms(4))).count()));
        topology("hopping unevenly", it -> out(a(it).groupByKey()
                .windowedBy(TimeWindows.ofSizeAndGrace(ms(10), ms(3)).advanceBy(ms(7)))
                .reduce((old, next) -> old + next)));
        topology("hopping on close", it -> out(a(it).groupByKey()
                .windowedBy(TimeWindows.ofSizeAndGrace(ms(12), ms(7)).advanceBy(ms(4)))
                .emitStrategy(EmitStrategy.onWindowClose()).reduce((old, next) -> old + next, kept())));
        topology("sliding", it -> out(a(it).groupByKey()
                .windowedBy(SlidingWindows.ofTimeDifferenceAndGrace(ms(10), ms(15))).count()));
        topology("sliding without grace", it -> out(a(it).groupByKey()
                .windowedBy(SlidingWindows.ofTimeDifferenceWithNoGrace(ms(8))).count()));
        topology("sliding aggregate", it -> out(a(it).groupByKey()
                .windowedBy(SlidingWindows.ofTimeDifferenceAndGrace(ms(5), ms(30)))
                .aggregate(() -> "", (key, next, sum) -> sum + next)));
        topology("sliding on close", it -> out(a(it).groupByKey()
                .windowedBy(SlidingWindows.ofTimeDifferenceAndGrace(ms(10), ms(5)))
                .emitStrategy(EmitStrategy.onWindowClose()).count(kept())));
        topology("sessions", it -> out(a(it).groupByKey()
                .windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(5), ms(10))).count()));
        topology("sessions without grace", it -> out(a(it).groupByKey()
                .windowedBy(SessionWindows.ofInactivityGapWithNoGrace(ms(7))).count()));
        topology("sessions reduce", it -> out(a(it).groupByKey()
                .windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(5), ms(10)))
                .reduce((old, next) -> old + next)));
        topology("sessions aggregate", it -> out(a(it).groupByKey()
                .windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(4), ms(20)))
                .aggregate(() -> "<", (key, next, sum) -> sum + next, (key, one, other) -> one + other)));
        topology("sessions on close", it -> out(a(it).groupByKey()
                .windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(5), ms(10)))
                .emitStrategy(EmitStrategy.onWindowClose()).count()));
        topology("sessions suppressed", it -> out(a(it).groupByKey(Grouped.with(Serdes.String(), Serdes.String()))
                .windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(5), ms(10))).count()
                .suppress(Suppressed.untilWindowCloses(BufferConfig.unbounded()))));
        topology("suppressed", it -> out(a(it).groupByKey().count()
                .suppress(Suppressed.untilTimeLimit(ms(20), BufferConfig.unbounded()))));

        topology("join", it -> a(it)
                .join(b(it), (one, other) -> one + other, JoinWindows.ofTimeDifferenceAndGrace(ms(10), ms(5)))
                .to("out"));
        topology("join unevenly", it -> a(it)
                .join(b(it), (one, other) -> one + other,
                        JoinWindows.ofTimeDifferenceAndGrace(ms(0), ms(5)).before(ms(3)).after(ms(12)))
                .to("out"));
        topology("join later", it -> a(it)
                .join(b(it), (one, other) -> one + other,
                        JoinWindows.ofTimeDifferenceWithNoGrace(ms(10)).before(ms(0)))
                .to("out"));
        topology("left join", it -> a(it)
                .leftJoin(b(it), (one, other) -> one + other, JoinWindows.ofTimeDifferenceAndGrace(ms(6), ms(4)))
                .to("out"));
        topology("outer join", it -> a(it)
                .outerJoin(b(it), (one, other) -> one + other, JoinWindows.ofTimeDifferenceAndGrace(ms(6), ms(4)))
                .to("out"));
        topology("outer join without grace", it -> a(it)
                .outerJoin(b(it), (one, other) -> one + other, JoinWindows.ofTimeDifferenceWithNoGrace(ms(3)))
                .to("out"));
        topology("join by new keys", it -> a(it).selectKey((key, value) -> value)
                .join(b(it).selectKey((key, value) -> value), (one, other) -> one + other,
                        JoinWindows.ofTimeDifferenceAndGrace(ms(10), ms(5)))
                .to("out"));

        topology("join table", it -> a(it).join(tb(it), (value, row) -> value + row).to("out"));
        topology("left join table", it -> a(it).leftJoin(tb(it), (value, row) -> value + row).to("out"));
        topology("join table by new key", it -> a(it).selectKey((key, value) -> "k" + value)
                .join(it.<String, String>stream("b").selectKey((key, value) -> "k" + value)
                        .toTable(Materialized.as("t")), (value, row) -> value + row)
                .to("out"));
        topology("join filtered table", it -> a(it)
                .leftJoin(tb(it).filter((key, value) -> isEven(value)).mapValues(value -> "e" + value),
                        (value, row) -> value + row)
                .to("out"));

        topology("join global table", it -> a(it)
                .join(it.<String, String>globalTable("b", Materialized.as("g")), (key, value) -> foreign(value),
                        (value, row) -> value + row)
                .to("out"));
        topology("left join global table", it -> a(it)
                .leftJoin(it.<String, String>globalTable("b", Materialized.as("g")), (key, value) -> "x" + value,
                        (value, row) -> value + row)
                .to("out"));

        topology("table", it -> out(ta(it)));
        topology("table filter", it -> out(ta(it).filter((key, value) -> isEven(value))));
        topology("table map", it -> out(ta(it).mapValues((key, value) -> key + value)));
        topology("tables join", it -> out(ta(it).join(tb(it), (one, other) -> one + other)));
        topology("tables left join", it -> out(ta(it).leftJoin(tb(it), (one, other) -> one + other)));
        topology("tables outer join", it -> out(ta(it).outerJoin(tb(it), (one, other) -> one + other)));
        topology("tables join counts", it -> out(a(it).groupByKey().count()
                .outerJoin(b(it).groupByKey().count(), (one, other) -> one + "/" + other)));
        topology("tables join twice", it -> {
            KTable<String, String> one = ta(it);
            KTable<String, String> other = tb(it);
            out(one.join(other, (x, y) -> x + y).leftJoin(other.filter((key, value) -> isEven(value)),
                    (x, y) -> x + "," + y));
        });
        topology("tables join by value", it -> out(ta(it)
                .join(tb(it), (String value) -> foreign(value), (one, other) -> one + other)));
        topology("tables left join by value", it -> out(ta(it)
                .leftJoin(tb(it), (String value) -> foreign(value), (one, other) -> one + other)));
        topology("tables join by value and count", it -> out(ta(it)
                .join(tb(it).filter((key, value) -> isEven(value)), (String value) -> foreign(value),
                        (one, other) -> one + other)
                .groupBy((key, value) -> KeyValue.pair(value, key)).count()));
        topology("table group count", it -> out(ta(it)
                .groupBy((key, value) -> KeyValue.pair(value, key)).count()));
        topology("table group reduce", it -> out(ta(it)
                .groupBy((key, value) -> KeyValue.pair(isEven(value) ? "even" : "odd", value))
                .reduce(Topologies::add, Topologies::subtract)));
        topology("table group aggregate", it -> out(ta(it)
                .groupBy((key, value) -> KeyValue.pair("all", value))
                .aggregate(() -> "0", (key, next, sum) -> add(sum, next),
                        (key, gone, sum) -> subtract(sum, gone))));

        topology("process", it -> {
            it.addStateStore(Stores.keyValueStoreBuilder(
                    Stores.inMemoryKeyValueStore("s"), Serdes.String(), Serdes.String()));
            ProcessorSupplier<String, String, String, String> changes = () -> new ContextualProcessor<>() {
                @Override
                public void process(Record<String, String> record) {
                    KeyValueStore<String, String> store = context().getStateStore("s");
                    if (record.key() != null && record.value() != null
                            && !record.value().equals(store.get(record.key()))) {
                        store.put(record.key(), record.value());
                        context().forward(record);
                    }
                }
            };
            a(it).process(changes, "s").to("out");
        });
        topology("punctuate", it -> {
            it.addStateStore(Stores.keyValueStoreBuilder(
                    Stores.inMemoryKeyValueStore("s"), Serdes.String(), Serdes.String()));
            ProcessorSupplier<String, String, String, String> latest = () -> new ContextualProcessor<>() {
                @Override
                public void init(ProcessorContext<String, String> context) {
                    super.init(context);
                    context.schedule(ms(20), PunctuationType.STREAM_TIME, now -> {
                        KeyValueStore<String, String> store = context.getStateStore("s");
                        List<KeyValue<String, String>> all = new ArrayList<>();
                        try (KeyValueIterator<String, String> found = store.all()) {
                            found.forEachRemaining(all::add);
                        }
                        for (KeyValue<String, String> one : all) {
                            context.forward(new Record<>(one.key, one.value, now));
                            store.delete(one.key);
                        }
                    });
                }

                @Override
                public void process(Record<String, String> record) {
                    if (record.key() != null && record.value() != null) {
                        context().<KeyValueStore<String, String>>getStateStore("s")
                                .put(record.key(), record.value());
                    }
                }
            };
            a(it).process(latest, "s").to("out");
        });
    }

    private static void runOnCluster(String bootstrap, String folder, BufferedReader in) throws IOException {
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            String[] parts = line.split("\t");
            StreamsBuilder builder = new StreamsBuilder();
            ALL.get(parts[1]).accept(builder);
            Properties settings = settings();
            settings.put(StreamsConfig.APPLICATION_ID_CONFIG, parts[0]);
            settings.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, bootstrap);
            settings.put(StreamsConfig.STATE_DIR_CONFIG, folder);
            settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
            settings.put("auto.offset.reset", "earliest");
            try (KafkaStreams streams = new KafkaStreams(builder.build(), settings)) {
                streams.start();
                in.readLine();
            }
            System.out.println(parts[0]);
        }
    }

    public static void main(String[] arguments) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        if (arguments.length > 0) {
            runOnCluster(arguments[0], arguments[1], in);
            return;
        }
        PrintStream out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String name = in.readLine(); name != null; name = in.readLine()) {
            List<String[]> records = new ArrayList<>();
            for (String line = in.readLine(); !line.isEmpty(); line = in.readLine()) {
                records.add(line.split("\t"));
            }
            StreamsBuilder builder = new StreamsBuilder();
            ALL.get(name).accept(builder);
            try (TopologyTestDriver driver = new TopologyTestDriver(builder.build(), settings(), Instant.EPOCH)) {
                for (String[] parts : records) {
                    TestInputTopic<String, String> topic = driver.createInputTopic(
                            parts[0], new StringSerializer(), new StringSerializer());
                    topic.pipeInput(read(parts[1]), read(parts[2]), Long.parseLong(parts[3]));
                }
                for (TestRecord<String, String> record : driver
                        .createOutputTopic("out", new StringDeserializer(), new StringDeserializer())
                        .readRecordsToList()) {
                    out.println(written(record.key()) + "\t" + written(record.value()) + "\t" + record.timestamp());
                }
            } catch (RuntimeException error) {
                Throwable cause = error;
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                out.println("failed: " + cause.toString().replaceAll("\\s+", " "));
            }
            out.println();
        }
        out.flush();
    }

    private static Properties settings() {
        Properties settings = new Properties();
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "topologies");
        settings.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, "none:1");
        settings.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        settings.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        // Every change is told, and when it is due.
        settings.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        settings.put(StreamsConfig.InternalConfig.EMIT_INTERVAL_MS_KSTREAMS_OUTER_JOIN_SPURIOUS_RESULTS_FIX, 0L);
        settings.put(StreamsConfig.InternalConfig.EMIT_INTERVAL_MS_KSTREAMS_WINDOWED_AGGREGATION, 0L);
        return settings;
    }

    private static String read(String text) {
        return text.equals("~") ? null : text;
    }

    private static String written(String text) {
        return text == null ? "~" : text;
    }
}
