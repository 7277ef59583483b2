import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.LoggingEvent;
import java.util.List;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.core.layout.PatternLayout;
import org.apache.logging.log4j.message.SimpleMessage;

/** For each pattern in the arguments, formats one message at each level with Log4j and Logback. */
final class LogLayouts {
    private static final String LOGGER = "shop.trace";
    private static final String MESSAGE = "debug dump failed";
    private static final List<String> LEVELS = List.of("DEBUG", "INFO", "WARN", "ERROR");

    public static void main(String[] patterns) {
        Thread.currentThread().setName("trace exporter");
        for (String pattern : patterns) {
            PatternLayout log4j = PatternLayout.newBuilder().withPattern(pattern).build();
            for (String level : LEVELS) {
                var event = Log4jLogEvent.newBuilder().setLoggerName(LOGGER).setLevel(Level.valueOf(level));
                System.out.print(log4j.toSerializable(event.setMessage(new SimpleMessage(MESSAGE)).build()));
            }

            LoggerContext context = new LoggerContext();
            var logback = new ch.qos.logback.classic.PatternLayout();
            logback.setContext(context);
            logback.setPattern(pattern);
            logback.start();
            for (String name : LEVELS) {
                var level = ch.qos.logback.classic.Level.valueOf(name);
                System.out.print(logback.doLayout(new LoggingEvent("", context.getLogger(LOGGER), level, MESSAGE, null, null)));
            }
        }
    }
}
