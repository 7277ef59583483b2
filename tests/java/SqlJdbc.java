import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Timestamp;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;

/** Uses the SQL server through PostgreSQL's JDBC driver, and prints one line per result. */
public final class SqlJdbc {
    private SqlJdbc() {}

    public static void main(String[] arguments) throws SQLException {
        try (Connection connection = DriverManager.getConnection(arguments[0], "anna", "")) {
            print(connection.getMetaData().getTables(null, "public", "sales", null), "TABLE_NAME");
            print(connection.getMetaData().getColumns(null, "public", "sales", "%a%"), "COLUMN_NAME", "TYPE_NAME");

            String query = "select id, amount, at from sales where id >= ? and name <> ? and amount < ? and at > ? order by id limit 1";
            try (PreparedStatement statement = connection.prepareStatement(query)) {
                // From the sixth execution on, the driver uses a named statement and binary results.
                for (int id = 1; id <= 7; id++) {
                    statement.setInt(1, id);
                    statement.setString(2, "it's");
                    statement.setBigDecimal(3, new BigDecimal("1000.5"));
                    statement.setTimestamp(4, Timestamp.from(Instant.parse("2026-01-01T00:00:00Z")));
                    try (ResultSet row = statement.executeQuery()) {
                        row.next();
                        System.out.println(row.getLong(1) + " " + row.getDouble(2) + " " + row.getTimestamp(3).toInstant());
                    }
                }
            }

            // A fetch size inside a transaction reads through a cursor.
            connection.setAutoCommit(false);
            try (PreparedStatement statement = connection.prepareStatement("select id from sales order by id")) {
                statement.setFetchSize(3);
                print(statement.executeQuery(), "id");
            }
            connection.commit();
            connection.setAutoCommit(true);

            DatabaseMetaData catalog = connection.getMetaData();
            print(catalog.getSchemas(null, "public"), "TABLE_SCHEM");
            print(catalog.getTablePrivileges(null, null, "sal%"), "TABLE_NAME", "GRANTEE", "PRIVILEGE");
            print(catalog.getColumnPrivileges(null, "public", "sales", "amount"), "COLUMN_NAME", "GRANTEE", "PRIVILEGE");
            try (ResultSet types = catalog.getTypeInfo()) {
                System.out.println(types.next() + " " + catalog.getDefaultTransactionIsolation());
            }
            for (ResultSet absent : List.of(
                    catalog.getPrimaryKeys(null, "public", "sales"),
                    catalog.getImportedKeys(null, "public", "sales"),
                    catalog.getExportedKeys(null, "public", "sales"),
                    catalog.getIndexInfo(null, "public", "sales", false, true),
                    catalog.getBestRowIdentifier(null, "public", "sales", 0, true),
                    catalog.getFunctions(null, "public", "%"),
                    catalog.getProcedures(null, "public", "%"),
                    catalog.getUDTs(null, "public", "%", null))) {
                System.out.println(absent.getMetaData().getColumnLabel(1) + " " + absent.next());
            }
        }
    }

    private static void print(ResultSet rows, String... columns) throws SQLException {
        List<String> values = new ArrayList<>();
        while (rows.next()) {
            for (String column : columns) {
                values.add(rows.getString(column));
            }
        }
        System.out.println(String.join(",", values));
    }
}
