import java.util.Map;
import java.util.stream.Collectors;

/**
 * Runs the SQL statements in its arguments in Apache Flink, the last one until the process is killed.
 * A system property {@code flink.NAME} sets Flink's option {@code NAME}.
 *
 * <p>Flink is called by reflection, so that this file compiles and is linted without Flink's jars.
 */
public final class FlinkJob {
    private static final String PREFIX = "flink.";

    private FlinkJob() {}

    public static void main(String[] statements) throws ReflectiveOperationException {
        Map<String, String> options = System.getProperties().stringPropertyNames().stream()
                .filter(name -> name.startsWith(PREFIX))
                .collect(Collectors.toMap(name -> name.substring(PREFIX.length()), System::getProperty));
        Class<?> configurationType = Class.forName("org.apache.flink.configuration.Configuration");
        Class<?> environmentType = Class.forName("org.apache.flink.table.api.TableEnvironment");
        Class<?> resultType = Class.forName("org.apache.flink.table.api.TableResult");

        Object configuration = configurationType.getMethod("fromMap", Map.class).invoke(null, options);
        Object environment = environmentType.getMethod("create", configurationType).invoke(null, configuration);
        Object result = null;
        for (String statement : statements) {
            result = environmentType.getMethod("executeSql", String.class).invoke(environment, statement);
        }
        resultType.getMethod("await").invoke(result);
    }
}
