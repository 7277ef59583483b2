// An exactly-once application of kafka-clients that notes each acknowledgement (tests/README.md).
// exactly_once.py does the same with librdkafka.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public final class ExactlyOnce {
    private static final int PARTITIONS = 3;
    private static final int PER_SECOND = 100;
    private static final int ABORT_EVERY = 4;

    private final String name;
    private final int partition;
    private final int run;
    private final KafkaProducer<String, String> writer;
    private final KafkaProducer<String, String> copier;
    private final KafkaConsumer<String, String> consumer;
    private final List<Thread> threads = new ArrayList<>();
    private final List<List<Object>> acknowledged = Collections.synchronizedList(new ArrayList<>());
    private volatile long sent;
    private volatile long commits;
    private volatile long consumed;
    private volatile String failure;

    private ExactlyOnce(String bootstrap, JsonNode command) {
        name = command.get("name").asText();
        partition = command.get("partition").asInt();
        run = command.get("run").asInt();
        writer = producer(Map.of("bootstrap.servers", bootstrap, "enable.idempotence", true, "acks", "all"));
        copier = producer(Map.of("bootstrap.servers", bootstrap, "transactional.id", name));
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "group.id", name, "enable.auto.commit", false,
            "auto.offset.reset", "none", "isolation.level", "read_committed");
        consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    public static void main(String[] arguments) throws Exception {
        ObjectMapper json = new ObjectMapper();
        PrintStream answers = System.out;
        System.setOut(System.err);
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        String bootstrap = null;
        ExactlyOnce running = null;
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            JsonNode command = json.readTree(line);
            Object result = Map.of();
            switch (command.get("op").asText()) {
                case "connect" -> bootstrap = command.get("bootstrap").asText();
                case "start" -> {
                    running = new ExactlyOnce(bootstrap, command);
                    running.spawn(running::write);
                    running.spawn(running::copy);
                }
                case "status" -> result = running.status();
                case "stop" -> result = running.stop();
                default -> throw new UnsupportedOperationException(line);
            }
            answers.println(json.writeValueAsString(Map.of("ok", result)));
            answers.flush();
        }
        Runtime.getRuntime().halt(0);
    }

    private static KafkaProducer<String, String> producer(Map<String, Object> settings) {
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    private void spawn(Callable<Void> work) {
        Thread thread = new Thread(() -> {
            try {
                work.call();
            } catch (Exception error) {
                failure = error.toString();
            }
        });
        threads.add(thread);
        thread.start();
    }

    private Object status() {
        Map<String, Object> status = new HashMap<>(Map.of("sent", sent, "commits", commits));
        status.put("failure", failure);
        return status;
    }

    /** Ends all clients without waiting for the brokers, so that none reaches the next cluster. */
    private Object stop() throws InterruptedException {
        for (Thread thread : threads) thread.interrupt();
        for (Thread thread : threads) thread.join();
        writer.close(Duration.ZERO);
        copier.close(Duration.ZERO);
        consumer.close(CloseOptions.timeout(Duration.ZERO));
        return Map.of("consumed", consumed, "acknowledged", new ArrayList<>(acknowledged));
    }

    private void send(KafkaProducer<String, String> producer, String topic, int index, String value, List<List<Object>> rows) {
        producer.send(new ProducerRecord<>(topic, index, value, value), (written, error) -> {
            if (error == null) rows.add(List.of(topic, index, written.offset(), value));
            else failure = error.toString();
        });
    }

    private Void write() throws InterruptedException {
        long start = System.nanoTime();
        while (true) {
            while (sent < (System.nanoTime() - start) * PER_SECOND / 1_000_000_000L) {
                String value = name + " plain " + run + " " + sent;
                for (String topic : List.of("input", "orders", "balances")) send(writer, topic, partition, value, acknowledged);
                sent++;
            }
            Thread.sleep(1000 / PER_SECOND);
        }
    }

    private Void copy() {
        copier.initTransactions();
        TopicPartition input = new TopicPartition("input", partition);
        OffsetAndMetadata committed = consumer.committed(Set.of(input)).get(input);
        consumer.assign(List.of(input));
        consumer.seek(input, committed == null ? 0 : committed.offset());
        List<ConsumerRecord<String, String>> records = List.of();
        for (int attempt = 1; ; attempt++) {
            while (records.isEmpty()) records = consumer.poll(Duration.ofSeconds(1)).records(input);
            List<List<Object>> rows = Collections.synchronizedList(new ArrayList<>());
            copier.beginTransaction();
            for (ConsumerRecord<String, String> record : records) {
                for (String topic : List.of("orders", "balances")) {
                    send(copier, topic, (int) (record.offset() % PARTITIONS), name + " copy " + record.offset(), rows);
                }
            }
            long end = records.get(records.size() - 1).offset() + 1;
            copier.send(new ProducerRecord<>("balances", partition, name, name + " total " + end));
            copier.sendOffsetsToTransaction(Map.of(input, new OffsetAndMetadata(end)), consumer.groupMetadata());
            copier.flush();
            if (attempt % ABORT_EVERY == 0) {
                copier.abortTransaction();
                continue;
            }
            copier.commitTransaction();
            acknowledged.addAll(rows);
            consumed = end;
            commits++;
            records = List.of();
        }
    }
}
