import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.StringJoiner;

/** Sends the statements of a file with Metabase's JDBC options, and prints each row after its statement's name. */
public final class MetabaseReplay {
    private MetabaseReplay() {}

    public static void main(String[] arguments) throws Exception {
        String[] sections = Files.readString(Path.of(arguments[1])).split("\n--- ");
        try (Connection connection = DriverManager.getConnection(arguments[0], "anna", "")) {
            connection.setTransactionIsolation(Connection.TRANSACTION_READ_UNCOMMITTED);
            connection.setReadOnly(true);
            connection.setHoldability(ResultSet.CLOSE_CURSORS_AT_COMMIT);
            System.out.println("valid\t" + connection.isValid(0));
            print("schemas", connection.getMetaData().getSchemas());

            for (int index = 1; index < sections.length; index++) {
                String[] section = sections[index].split("\n", 2);
                String[] heading = section[0].split(" ");
                try {
                    execute(connection, heading, section[1]);
                } catch (SQLException error) {
                    System.out.println("errors\t" + heading[0] + "\t" + error.getMessage().replace('\n', ' '));
                }
            }
        }
    }

    /** The heading has the statement's name, and then its parameters. */
    private static void execute(Connection connection, String[] heading, String query) throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(query)) {
            for (int index = 1; index < heading.length; index++) {
                String value = heading[index];
                statement.setObject(index, value.matches("\\d+") ? Long.valueOf(value) : value);
            }
            if (statement.execute()) {
                print(heading[0], statement.getResultSet());
            }
        }
    }

    private static void print(String name, ResultSet rows) throws SQLException {
        while (rows.next()) {
            StringJoiner line = new StringJoiner("\t").add(name);
            for (int column = 1; column <= rows.getMetaData().getColumnCount(); column++) {
                // The driver runs catalog queries of its own for the name of a type.
                rows.getMetaData().getColumnTypeName(column);
                line.add(String.valueOf(rows.getObject(column)));
            }
            System.out.println(line);
        }
    }
}
