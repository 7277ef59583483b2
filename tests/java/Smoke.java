import java.time.Duration;
import java.time.Instant;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.tests.RelationalSmokeTest.App;
import org.apache.kafka.streams.tests.RelationalSmokeTest.DataSet;

/**
 * The smoke test of tables and joins that comes with Kafka Streams, smaller, and exactly once: it ends with 0 if
 * what comes out is right. Arguments: the cluster, the application's name, the protocol of its group, a folder for
 * its state.
 */
public final class Smoke {
    public static void main(String[] arguments) throws InterruptedException {
        String cluster = arguments[0];
        KafkaStreams application =
                App.startSync(cluster, arguments[1], "smoke", "exactly_once_v2", arguments[2], arguments[3]);
        DataSet.generate(200, 2000).produce(cluster, Duration.ofSeconds(5));
        boolean isRight = App.verifySync(cluster, Instant.now().plus(Duration.ofMinutes(5)));
        application.close(Duration.ofSeconds(30));
        System.exit(isRight ? 0 : 1);
    }
}
