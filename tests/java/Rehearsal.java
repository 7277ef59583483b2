// Does once what nodes and clients of Apache Kafka do in the suites, so that the JVM can keep the
// classes that it loads for all later ones (crates/testing/testkit/src/setup.rs).

import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;

public final class Rehearsal {
    public static void main(String[] arguments) {
        int status = 1;
        try {
            play(Path.of(arguments[0]));
            status = 0;
        } catch (Throwable error) {
            error.printStackTrace();
        }
        // The node's threads would go on.
        System.exit(status);
    }

    private static void play(Path folder) throws Exception {
        String broker, controller;
        var loopback = InetAddress.getByName("127.0.0.1");
        try (var one = new ServerSocket(0, 1, loopback); var two = new ServerSocket(0, 1, loopback)) {
            broker = "127.0.0.1:" + one.getLocalPort();
            controller = "127.0.0.1:" + two.getLocalPort();
        }
        String file = Files.write(folder.resolve("server.properties"), List.of(
            "process.roles=broker,controller",
            "node.id=1",
            "listeners=PLAINTEXT://" + broker + ",CONTROLLER://" + controller,
            "controller.listener.names=CONTROLLER",
            "controller.quorum.voters=1@" + controller,
            "offsets.topic.num.partitions=1",
            "offsets.topic.replication.factor=1",
            "group.initial.rebalance.delay.ms=0",
            "log.dirs=" + folder.resolve("data"))).toString();
        StorageTool.execute(new String[] {"format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", file}, System.out);
        new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(file)), Time.SYSTEM).startup();

        Map<String, Object> client = Map.of(
            "bootstrap.servers", broker, "group.id", "readers", "auto.offset.reset", "earliest");
        try (var admin = Admin.create(client);
                var producer = new KafkaProducer<>(client, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(client, new StringDeserializer(), new StringDeserializer())) {
            admin.createTopics(List.of(new NewTopic("lines", 1, (short) 1))).all().get();
            producer.send(new ProducerRecord<>("lines", "one")).get();
            consumer.subscribe(List.of("lines"));
            consumer.poll(Duration.ofMinutes(1));
        }
    }
}
