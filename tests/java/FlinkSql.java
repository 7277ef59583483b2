import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableEnvironment;

/**
 * Runs statements of SQL in Apache Flink, the last of them until it is killed. Arguments: a folder for
 * checkpoints, from the newest of which it goes on, and the statements.
 */
public final class FlinkSql {
    public static void main(String[] arguments) throws Exception {
        Path folder = Path.of(arguments[0]);
        Configuration settings = new Configuration();
        settings.setString("parallelism.default", "2");
        settings.setString("execution.checkpointing.interval", "200 ms");
        settings.setString("execution.checkpointing.dir", folder.toUri().toString());
        settings.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        // It ends with what went wrong instead of trying again.
        settings.setString("restart-strategy.type", "none");
        newest(folder).ifPresent(it -> settings.setString("execution.state-recovery.path", it.toUri().toString()));
        TableEnvironment environment = TableEnvironment.create(
                EnvironmentSettings.newInstance().inStreamingMode().withConfiguration(settings).build());
        for (int at = 1; at < arguments.length - 1; at++) {
            environment.executeSql(arguments[at]);
        }
        environment.executeSql(arguments[arguments.length - 1]).await();
    }

    /** A checkpoint is whole when it has this file. */
    private static Optional<Path> newest(Path folder) throws IOException {
        try (Stream<Path> files = Files.walk(folder)) {
            return files.filter(file -> file.endsWith("_metadata"))
                    .max(Comparator.comparing(file -> file.toFile().lastModified()))
                    .map(Path::getParent);
        }
    }
}
