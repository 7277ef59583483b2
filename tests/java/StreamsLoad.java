import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Locale;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Joined;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.KTable;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.WindowStore;

/**
 * An application of Kafka Streams under measurement; its twin is `bench/src/streams_app.rs`, which names
 * the arguments.
 */
public final class StreamsLoad {
    private static final AtomicLong calls = new AtomicLong();
    private static final CountDownLatch done = new CountDownLatch(1);
    private static long all;
    private static volatile long quarter;
    private static volatile long end;

    private static void call() {
        long call = calls.incrementAndGet();
        if (call == all / 4) {
            quarter = System.nanoTime();
        } else if (call == all) {
            end = System.nanoTime();
            done.countDown();
        }
    }

    public static void main(String[] arguments) throws Exception {
        // The time until this line is the JVM's start, which is the application's, too.
        long sinceStart = System.currentTimeMillis()
                - ProcessHandle.current().info().startInstant().orElseThrow().toEpochMilli();
        long began = System.nanoTime() - TimeUnit.MILLISECONDS.toNanos(sinceStart);
        String task = arguments[0];
        all = Long.parseLong(arguments[7]);
        Properties settings = new Properties();
        settings.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, arguments[1]);
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, arguments[2]);
        settings.put(StreamsConfig.STATE_DIR_CONFIG, arguments[6]);
        settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        StreamsBuilder builder = new StreamsBuilder();
        build(builder, task, arguments[3], arguments[4], arguments[5]);
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
        if (!done.await(30, TimeUnit.MINUTES)) {
            System.err.println(calls.get() + " of " + all + " calls are done");
            Runtime.getRuntime().halt(1);
        }
        boolean dies = arguments.length > 8;
        if (dies) {
            while (committed(streams) < all) {
                if (System.nanoTime() - end > TimeUnit.MINUTES.toNanos(30)) {
                    System.err.println(committed(streams) + " of " + all + " records are committed");
                    Runtime.getRuntime().halt(1);
                }
                Thread.sleep(10);
            }
        } else {
            streams.close(CloseOptions
                    .groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP)
                    .withTimeout(Duration.ofMinutes(1)));
        }
        String peak = Files.readAllLines(Path.of("/proc/self/status")).stream()
                .filter(line -> line.startsWith("VmHWM:")).findFirst().orElseThrow();
        double kilobytes = Double.parseDouble(peak.replaceAll("[^0-9]", ""));
        System.out.printf(Locale.ROOT,
                "{\"records\": %d, \"seconds\": %.6f, \"records_s\": %.3f, \"client_peak_rss_mb\": %.3f}%n",
                all, (end - began) / 1e9, (all - all / 4) / ((end - quarter) / 1e9), kilobytes * 1024 / 1e6);
        if (dies) {
            System.out.flush();
            Runtime.getRuntime().halt(0);
        }
    }

    /** How many records of the input are done for good. */
    private static long committed(KafkaStreams streams) {
        return streams.metadataForLocalThreads().stream()
                .flatMap(thread -> thread.activeTasks().stream())
                .flatMap(task -> task.committedOffsets().values().stream())
                .mapToLong(Long::longValue).sum();
    }

    private static void build(StreamsBuilder builder, String task, String input, String table, String output) {
        Serde<String> text = Serdes.String();
        Serde<Long> number = Serdes.Long();
        KStream<String, String> stream = builder.stream(input, Consumed.with(text, text));
        switch (task) {
            case "words" -> stream
                    .flatMapValues(line -> Arrays.asList(line.split(" ")))
                    .groupBy((key, word) -> word, Grouped.with(task, text, text))
                    .aggregate(() -> 0L, (word, value, count) -> {
                        call();
                        return count + 1;
                    }, Materialized.<String, Long, KeyValueStore<Bytes, byte[]>>as(task)
                            .withKeySerde(text).withValueSerde(number))
                    .toStream()
                    .to(output, Produced.with(text, number));
            case "minutes" -> stream
                    .groupByKey(Grouped.with(task, text, text))
                    .windowedBy(TimeWindows.ofSizeWithNoGrace(Duration.ofMinutes(1)))
                    .aggregate(() -> 0L, (key, value, count) -> {
                        call();
                        return count + 1;
                    }, Materialized.<String, Long, WindowStore<Bytes, byte[]>>as(task)
                            .withKeySerde(text).withValueSerde(number))
                    .toStream((key, count) -> key.key() + "@" + key.window().start())
                    .to(output, Produced.with(text, number));
            case "join" -> {
                KTable<String, String> rows = builder.table(table, Consumed.with(text, text),
                        Materialized.<String, String, KeyValueStore<Bytes, byte[]>>as(task));
                stream.leftJoin(rows, (value, row) -> {
                    call();
                    return row == null ? value : value + row;
                }, Joined.with(text, text, text)).to(output, Produced.with(text, text));
            }
            case "last" -> stream
                    .groupByKey(Grouped.with(task, text, text))
                    .aggregate(() -> "", (key, value, last) -> {
                        call();
                        return value;
                    }, Materialized.<String, String, KeyValueStore<Bytes, byte[]>>as(task)
                            .withKeySerde(text).withValueSerde(text))
                    .toStream()
                    .to(output, Produced.with(text, text));
            default -> throw new IllegalArgumentException(task);
        }
    }
}
