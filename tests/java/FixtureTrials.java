import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.LongStream;
import keld.testing.KeldCluster;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.apache.kafka.common.test.TestKitNodes;

/** FixtureTrials REPEATS: compares Keld's fixture with Kafka's embedded cluster, and drops responses. */
public final class FixtureTrials {
    private FixtureTrials() {}

    public static void main(String[] arguments) throws Exception {
        int repeats = Integer.parseInt(arguments[0]);
        for (int nodes : new int[] {1, 3}) {
            long[] keld = new long[Math.max(repeats / 10, 1)];
            long[] kafka = new long[keld.length];
            // The first round loads the classes, and is overwritten.
            for (int round = -1; round < keld.length; round++) {
                keld[Math.max(round, 0)] = keldNanos(nodes);
                kafka[Math.max(round, 0)] = kafkaNanos(nodes);
            }
            System.out.printf("Java, %d nodes: first record after %d ms with Keld, %d ms with KafkaClusterTestKit%n",
                    nodes, medianMs(keld), medianMs(kafka));
        }

        try (KeldCluster keld = KeldCluster.start("--request-faults")) {
            for (int repeat = 0; repeat < 2 * repeats; repeat++) {
                boolean isIdempotent = repeat % 2 == 0;
                keld.command("{\"command\":\"fault\",\"api\":\"Produce\",\"action\":\"drop-response\"}");
                long offset = produce(keld.bootstrapServers(), "orders-" + repeat, isIdempotent);
                if (offset != (isIdempotent ? 0 : 1)) {
                    throw new AssertionError("offset " + offset + " with idempotence " + isIdempotent);
                }
            }
        }
        System.out.printf("Java: a dropped response duplicates only without idempotence, %d times%n", repeats);
    }

    private static long keldNanos(int nodes) throws Exception {
        long began = System.nanoTime();
        try (KeldCluster keld = KeldCluster.start("--nodes", Integer.toString(nodes))) {
            return firstRecordTime(keld.bootstrapServers()) - began;
        }
    }

    private static long kafkaNanos(int nodes) throws Exception {
        long began = System.nanoTime();
        TestKitNodes layout = new TestKitNodes.Builder()
                .setCombined(true).setNumBrokerNodes(nodes).setNumControllerNodes(nodes).build();
        // The same settings as Keld's fixture.
        KafkaClusterTestKit kafka = new KafkaClusterTestKit.Builder(layout)
                .setConfigProp("group.initial.rebalance.delay.ms", "0")
                .setConfigProp("offsets.topic.num.partitions", "4")
                .setConfigProp("offsets.topic.replication.factor", Integer.toString(nodes))
                .setConfigProp("default.replication.factor", Integer.toString(nodes))
                .build();
        try {
            kafka.format();
            kafka.startup();
            kafka.waitForReadyBrokers();
            return firstRecordTime(kafka.bootstrapServers()) - began;
        } finally {
            kafka.close();
        }
    }

    /** Produces a record, and returns the time at which a group has consumed it. */
    private static long firstRecordTime(String servers) throws Exception {
        produce(servers, "orders", true);
        Map<String, Object> config =
                Map.of("bootstrap.servers", servers, "group.id", "billing", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            if (consumer.poll(Duration.ofMinutes(1)).isEmpty()) {
                throw new AssertionError("no record within a minute");
            }
            return System.nanoTime();
        }
    }

    private static long produce(String servers, String topic, boolean isIdempotent) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "enable.idempotence", isIdempotent);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            return producer.send(new ProducerRecord<>(topic, "paid")).get().offset();
        }
    }

    private static long medianMs(long[] nanos) {
        return LongStream.of(nanos).sorted().toArray()[nanos.length / 2] / 1_000_000;
    }
}
