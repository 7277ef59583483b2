import java.io.OutputStream;
import java.io.PrintStream;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import keld.testing.KeldCluster;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.apache.kafka.common.test.TestKitNodes;

/** FixtureTrials REPEATS times|drops: compares start times with Kafka's embedded cluster, or drops responses. */
public final class FixtureTrials {
    private static final PrintStream RESULTS = System.out;
    private static final Map<String, Object> DEFAULTS = Map.of();
    private static final Map<String, Object> SHORT_BACKOFFS =
            Map.of("retry.backoff.ms", 10, "reconnect.backoff.ms", 10);

    private FixtureTrials() {}

    public static void main(String[] arguments) throws Exception {
        // Kafka prints what it formats.
        System.setOut(new PrintStream(OutputStream.nullOutputStream()));
        int repeats = Integer.parseInt(arguments[0]);
        switch (arguments[1]) {
            case "times" -> {
                printTimes("1 Keld node", repeats / 5, () -> keldNanos(DEFAULTS));
                printTimes("1 Keld node, seeded topic", repeats / 5,
                        () -> keldNanos(DEFAULTS, "--seed", "tests/fixture-seed"));
                printTimes("1 Keld node, short backoffs", repeats / 5, () -> keldNanos(SHORT_BACKOFFS));
                printTimes("3 Keld nodes", repeats / 10, () -> keldNanos(DEFAULTS, "--nodes", "3"));
                printTimes("1 KafkaClusterTestKit node", repeats / 20, FixtureTrials::kafkaNanos);
            }
            case "drops" -> dropResponses(repeats);
            default -> throw new IllegalArgumentException("unknown trial " + arguments[1]);
        }
    }

    private static void printTimes(String cluster, int runs, Callable<Long> trial) throws Exception {
        // The first run loads the classes.
        long firstMs = trial.call() / 1_000_000;
        long[] ms = new long[Math.max(runs, 1)];
        for (int run = 0; run < ms.length; run++) {
            ms[run] = trial.call() / 1_000_000;
        }

        Arrays.sort(ms);
        RESULTS.printf("Java, %s: first record after %d ms (%d to %d in %d runs, after a first run of %d)%n",
                cluster, ms[ms.length / 2], ms[0], ms[ms.length - 1], ms.length, firstMs);
    }

    private static void dropResponses(int repeats) throws Exception {
        try (KeldCluster keld = KeldCluster.start("--request-faults")) {
            for (int repeat = 0; repeat < 2 * repeats; repeat++) {
                boolean isIdempotent = repeat % 2 == 0;
                keld.command("{\"command\":\"fault\",\"api\":\"Produce\",\"action\":\"drop-response\"}");
                long offset = produce(keld.bootstrapServers(), "orders-" + repeat,
                        Map.of("enable.idempotence", isIdempotent));
                if (offset != (isIdempotent ? 0 : 1)) {
                    throw new AssertionError("offset " + offset + " with idempotence " + isIdempotent);
                }
            }
        }
        RESULTS.printf("Java: a dropped response duplicates only without idempotence, %d times%n", repeats);
    }

    private static long keldNanos(Map<String, Object> settings, String... flags) throws Exception {
        long began = System.nanoTime();
        try (KeldCluster keld = KeldCluster.start(flags)) {
            return firstRecordTime(keld.bootstrapServers(), settings) - began;
        }
    }

    private static long kafkaNanos() throws Exception {
        TestKitNodes layout = new TestKitNodes.Builder()
                .setCombined(true).setNumBrokerNodes(1).setNumControllerNodes(1).build();
        // The same settings as Keld's fixture.
        KafkaClusterTestKit kafka = new KafkaClusterTestKit.Builder(layout)
                .setConfigProp("group.initial.rebalance.delay.ms", "0")
                .setConfigProp("offsets.topic.num.partitions", "4")
                .setConfigProp("offsets.topic.replication.factor", "1")
                .build();
        // The builder generates a certificate that this trial does not use, so its time does not count.
        long began = System.nanoTime();
        try {
            kafka.format();
            kafka.startup();
            kafka.waitForReadyBrokers();
            return firstRecordTime(kafka.bootstrapServers(), DEFAULTS) - began;
        } finally {
            kafka.close();
        }
    }

    /** Produces a record, and returns the time at which a group has consumed it. */
    private static long firstRecordTime(String servers, Map<String, Object> settings) throws Exception {
        produce(servers, "orders", settings);

        Map<String, Object> config = new HashMap<>(settings);
        config.putAll(Map.of("bootstrap.servers", servers, "group.id", "billing", "auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            if (consumer.poll(Duration.ofMinutes(1)).isEmpty()) {
                throw new AssertionError("no record within a minute");
            }
            return System.nanoTime();
        }
    }

    private static long produce(String servers, String topic, Map<String, Object> settings) throws Exception {
        Map<String, Object> config = new HashMap<>(settings);
        config.put("bootstrap.servers", servers);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            return producer.send(new ProducerRecord<>(topic, "paid")).get().offset();
        }
    }
}
