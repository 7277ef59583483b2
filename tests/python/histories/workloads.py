"""The schema, and the random transactions and migrations, in each database's SQL."""

import json

from databases import PASSWORD

TABLES = ["items", "orders"]

# Statements use the keys below this. The rows above keep the tables from becoming empty.
KEY_COUNT = 16
FIRST_KEYS = range(8, 21)

# The columns that statements use. Migrations add, rename and drop others.
FIXED_COLUMNS = {"id", "code", "n", "body", "follows", "of_order"}


def postgres_rows(server, database, table):
    return [json.loads(row) for row in server.sql(database, f"SELECT to_json(t) FROM {table} t")]


class Workload:
    """Changes the database `database` of `server`."""

    def __init__(self, server, database, random):
        self.server = server
        self.database = database
        self.random = random
        self.migration_count = 0

    def body(self, number):
        return f"repeat('{number:02}-', {self.BODY_BYTES // 3})"

    def first_rows(self):
        orders = ", ".join(f"({n}, {n}, {n}, {self.body(n)}, NULL)" for n in FIRST_KEYS)
        items = ", ".join(f"({n}, {n}, {n})" for n in FIRST_KEYS)
        return f"INSERT INTO orders VALUES {orders}; INSERT INTO items VALUES {items}"

    def statements(self):
        """Statements that may violate a constraint."""
        a, b, c = (self.random.randrange(KEY_COUNT) for _ in range(3))
        table = self.random.choice(TABLES)
        order = f"INSERT INTO orders (id, code, n, body) VALUES ({a}, {b}, 0, {self.body(c)})"
        item = (
            f"INSERT INTO items (id, n, of_order) SELECT {a}, {b}, min(id) FROM orders "
            f"WHERE id >= {c}"
        )
        new_key = f"UPDATE {table} SET id = {a} WHERE id = {b}"
        swap = [f"UPDATE orders SET code = {new} WHERE code = {old}" for old, new in swaps(a, b)]
        choices = [
            *[[order], [item], [new_key]] * 2,
            [f"DELETE FROM {table} WHERE id = {a}"],
            [f"UPDATE orders SET follows = {a} WHERE id = {b}"],
            [f"UPDATE {table} SET n = n + 1 WHERE id >= {a}"],
            swap,
        ]
        return self.random.choice(choices)

    def transactions(self):
        sizes = [self.random.randint(1, 4) for _ in range(self.random.randint(4, 12))]
        units = ([self.statements() for _ in range(size)] for size in sizes)
        return "\n".join(self.transaction(unit) for unit in units)

    def migration(self):
        self.migration_count += 1
        number = self.migration_count
        table = self.random.choice(TABLES)
        alter = f"ALTER TABLE {table}"
        choices = [
            f"{alter} ADD c{number} int NOT NULL DEFAULT {number}",
            f"{alter} ADD c{number} text; UPDATE {table} SET c{number} = 'new' WHERE id % 2 = 0",
            f"{alter} ADD c{number} int DEFAULT 1; {alter} RENAME COLUMN c{number} TO d{number}",
            f"{alter} {self.WIDEN}; UPDATE {table} SET n = n + 5000000000 WHERE id = 20",
            f"{alter} DROP n; {alter} ADD n bigint DEFAULT {number}",
            f"CREATE INDEX i{number} ON {table} (n)",
            (
                f"{alter} ADD c{number} varchar(3); UPDATE {table} SET c{number} = 'abc'; "
                f"{alter} {self.RETYPE.format(f'c{number}')} varchar(9); "
                f"UPDATE {table} SET c{number} = 'abcdefghi' WHERE id = 20"
            ),
            f"{alter} ADD c{number} int",
        ]
        added = sorted(set(self.rows(table)[0]) - FIXED_COLUMNS)
        if added:
            column = self.random.choice(added)
            choices += [f"{alter} DROP {column}", f"{alter} RENAME COLUMN {column} TO r{number}"]
        return self.random.choice(choices)

    def source_settings(self):
        return {
            "source": self.SOURCE,
            "source.port": self.server.port,
            "source.database": self.database,
            "source.user": "keld",
            "source.password": PASSWORD,
        }


def swaps(a, b):
    """The steps that exchange two values of a unique column."""
    return [(a, -1), (b, a), (-1, b)]


class PostgresWorkload(Workload):
    SOURCE = "postgres"
    # PostgreSQL stores such a value out of line (TOAST), and omits it from updates.
    BODY_BYTES = 2100
    WIDEN = "ALTER n TYPE bigint USING n * 2"
    RETYPE = "ALTER {} TYPE"
    SCHEMA = """
        CREATE TABLE orders (id int PRIMARY KEY, code int UNIQUE, n int, body text NOT NULL,
            follows int REFERENCES orders ON DELETE SET NULL ON UPDATE CASCADE);
        ALTER TABLE orders ALTER body SET STORAGE EXTERNAL;
        CREATE TABLE items (id int PRIMARY KEY, n int CHECK (n >= 0),
            of_order int REFERENCES orders ON DELETE CASCADE ON UPDATE CASCADE)"""

    def topic(self, pipe, table):
        return f"{pipe}.public.{table}"

    def transaction(self, unit):
        handler = "EXCEPTION WHEN integrity_constraint_violation THEN"
        blocks = " ".join(f"BEGIN {'; '.join(it)}; {handler} END;" for it in unit)
        return f"DO $$ BEGIN {blocks} END $$;"

    def rows(self, table):
        return postgres_rows(self.server, self.database, table)


class MySqlWorkload(Workload):
    SOURCE = "mysql"
    BODY_BYTES = 30
    WIDEN = "MODIFY n bigint"
    RETYPE = "MODIFY {}"
    SCHEMA = """
        CREATE TABLE orders (id int PRIMARY KEY, code int UNIQUE, n int, body text NOT NULL,
            follows int, FOREIGN KEY (follows) REFERENCES orders (id) ON DELETE SET NULL);
        CREATE TABLE items (id int PRIMARY KEY, n int, of_order int,
            FOREIGN KEY (of_order) REFERENCES orders (id) ON DELETE CASCADE ON UPDATE CASCADE)"""

    def topic(self, pipe, table):
        return f"{pipe}.{self.spelled_database()}.{table}"

    def spelled_database(self):
        ignores_case = "--lower-case-table-names=1" in self.server.settings
        return self.database.upper() if ignores_case else self.database

    def source_settings(self):
        return super().source_settings() | {"source.database": self.spelled_database()}

    def migration(self):
        # On MySQL 9.6, these transactions can leave an item without its order. The server then
        # refuses to rebuild the table, unless the check is off.
        statements = super().migration()
        orphans = "SELECT id FROM items WHERE of_order NOT IN (SELECT id FROM orders)"
        if self.server.sql(self.database, orphans):
            return f"SET foreign_key_checks = 0; {statements}; SET foreign_key_checks = 1"
        return statements

    def transaction(self, unit):
        # `IGNORE` skips each row that would violate a constraint.
        statements = (it.replace(" ", " IGNORE ", 1) for part in unit for it in part)
        return f"BEGIN; {'; '.join(statements)}; COMMIT;"

    def rows(self, table):
        described = self.server.sql(self.database, f"SHOW COLUMNS FROM {table}")
        names = [line.split("\t")[0] for line in described]
        fields = ", ".join(f"'{name}', {name}" for name in names)
        rows = self.server.sql(self.database, f"SELECT JSON_OBJECT({fields}) FROM {table}")
        return [json.loads(row) for row in rows]
