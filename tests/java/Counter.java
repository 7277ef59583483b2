// Java writers that increment a counter by conditional appends, with the commands of counter_driver.py.

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

public final class Counter {
    private final List<Thread> threads = new ArrayList<>();
    private final Map<String, Long> offsets = new ConcurrentHashMap<>();
    private final Queue<String> refused = new ConcurrentLinkedQueue<>();
    private volatile boolean isStopping;

    public static void main(String[] arguments) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err);
        ObjectMapper json = new ObjectMapper();
        Counter counter = new Counter();
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            answers.println(json.writeValueAsString(Map.of("ok", counter.run(json.readTree(line)))));
            answers.flush();
        }
        Runtime.getRuntime().halt(0);
    }

    private Object run(JsonNode command) throws InterruptedException {
        switch (command.get("op").asText()) {
            case "start":
                Map<String, Object> settings = Map.of("bootstrap.servers", command.get("bootstrap").asText());
                Admin admin = Admin.create(settings);
                TopicPartition partition = new TopicPartition(command.get("topic").asText(), 0);
                for (int writer = 0; writer < command.get("writers").asInt(); writer++) {
                    String name = "java-" + writer;
                    threads.add(new Thread(() -> write(settings, admin, partition, name)));
                }
                threads.forEach(Thread::start);
                return true;
            case "acknowledged":
                return offsets.size();
            default:
                isStopping = true;
                for (Thread thread : threads) thread.join();
                return Map.of("acknowledged", offsets, "refused", refused);
        }
    }

    private void write(Map<String, Object> settings, Admin admin, TopicPartition partition, String writer) {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int attempt = 0; !isStopping; attempt++) {
                String name = writer + "-" + attempt;
                try {
                    var ends = admin.listOffsets(Map.of(partition, OffsetSpec.latest()));
                    long expected = ends.partitionResult(partition).get().offset();
                    ProducerRecord<String, String> record = new ProducerRecord<>(partition.topic(), 0, null, name);
                    record.headers().add("keld-expected-offset", Long.toString(expected).getBytes(UTF_8));
                    producer.send(record).get();
                    offsets.put(name, expected);
                } catch (ExecutionException error) {
                    // After any other error, the outcome is unknown.
                    if (error.getCause() instanceof InvalidRecordException) refused.add(name);
                } catch (InterruptedException error) {
                    return;
                }
            }
        }
    }
}
