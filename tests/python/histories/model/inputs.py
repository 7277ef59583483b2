"""The inputs of a seed's pipes, each with the rows that it should have now."""

import json

from processes import run

KEYS = range(1, 13)
# Enough keys to reach every partition.
UNUSED_KEYS = range(800, 808)
COUNTRIES = ["PL", "DE"]

# The start of every value that a pipe must hide.
SECRET = "s3cr3t"

# The keys of the records that no pipe can process. They are not a part of the model.
POISON_KEYS = range(900, 1000)


class Input:
    """A topic of keyed rows. `rows` is the model, and `apply` makes the real input equal it."""

    def __init__(self, seed, is_hidden):
        self.seed = seed
        self.random = seed.random
        self.card_prefix = SECRET if is_hidden else "public"
        self.rows = {}
        self.extra_columns = {}
        self.writes = 0
        # Whether an update or a delete carries the whole old row.
        self.has_old_rows = False

    def new_row(self, key):
        self.writes += 1
        return {
            "id": key,
            "code": f"c{key}-{self.writes}",
            "country": self.random.choice(COUNTRIES),
            "n": self.random.randrange(10),
            "card": f"{self.card_prefix}{self.writes:08}",
        }

    def changed_fields(self, key):
        row = self.new_row(key)
        names = self.random.sample(["code", "country", "n", "card"], self.random.randint(1, 2))
        return {name: row[name] for name in names}

    def free_key(self):
        return self.random.choice([key for key in KEYS if key not in self.rows] or [None])

    def change(self):
        for _ in range(self.random.randint(3, 14)):
            key = self.random.choice(KEYS)
            if key not in self.rows:
                self.insert(key)
            else:
                self.random.choice([self.update] * 3 + [self.delete] * 2 + [self.move])(key)
        self.apply()

    def close_segments(self):
        """Lets the cleanup reach the last changes. Retention needs no help for that."""


class CompactedTopic(Input):
    """Plain JSON, written by librdkafka, whose partitioner differs from that of the pipes."""

    ROW = ""

    def create(self, partitions, _steps):
        self.topic = f"people{self.seed.number}"
        self.records = []
        flags = ["--partitions", partitions, "-c", "cleanup.policy=compact"]
        self.seed.node.keld("topic", "create", self.topic, *flags)
        for key in KEYS[:6]:
            self.insert(key)
        self.apply()

    def pipes(self):
        return []

    def put(self, key, row):
        self.rows[key] = row
        self.records.append((key, json.dumps(row)))

    def insert(self, key):
        self.put(key, self.new_row(key) | {"note": "new"} | self.extra_columns)

    def update(self, key):
        row = self.rows[key] | self.changed_fields(key)
        if self.random.random() < 0.3:
            row.pop("note", None)
        self.put(key, row)

    def delete(self, key):
        del self.rows[key]
        self.records.append((key, ""))

    def move(self, key):
        if new_key := self.free_key():
            self.put(new_key, self.rows[key] | {"id": new_key, "code": f"c{new_key}-0"})
            self.delete(key)

    def truncate(self):
        for key in list(self.rows):
            self.delete(key)
        self.apply()

    def migrate(self):
        """Gives new rows one more field."""
        name = f"extra{len(self.extra_columns)}"
        self.extra_columns[name] = self.random.choice([7, "text", True])

    def poison(self, is_json):
        key = self.random.choice(POISON_KEYS)
        row = json.dumps(self.new_row(key) | {"n": "many"})
        self.records.append((key, row if is_json else row[:-1]))
        self.apply()

    def close_segments(self):
        self.records += [(key, "") for key in UNUSED_KEYS]
        self.apply()

    def apply(self):
        lines = "".join(f'{{"id":{key}}}|{value}\n' for key, value in self.records)
        self.records = []
        self.seed.note(lines)
        flags = ["-P", "-Z", "-K", "|", "-t", self.topic, "-X", "enable.idempotence=true"]
        run([self.seed.world.kcat, "-b", self.seed.node.address, *flags], lines)


class Table(Input):
    """A PostgreSQL table that a source captures. PostgreSQL stores `body` out of line."""

    ROW = ".after"

    def create(self, partitions, steps):
        self.database = f"source{self.seed.number}"
        self.source = f"db{self.seed.number}"
        self.topic = f"{self.source}.public.people"
        self.has_old_rows = self.random.random() < 0.5
        self.migrations = 0
        columns = "id int PRIMARY KEY, code text, country text, n int, card text, body text"
        self.statements = [
            f"CREATE TABLE people ({columns})",
            "ALTER TABLE people ALTER body SET STORAGE EXTERNAL",
        ]
        if self.has_old_rows:
            self.statements.append("ALTER TABLE people REPLICA IDENTITY FULL")
        server = self.seed.world.postgres
        server.admin(f"CREATE DATABASE {self.database}")
        for key in KEYS[:6]:
            self.insert(key)
        self.apply()

        self.seed.node.keld("topic", "create", self.topic, "--partitions", partitions)
        settings = {"port": server.port, "database": self.database, "user": "keld"}
        settings = {f"source.{name}": value for name, value in settings.items()}
        self.seed.create_pipe(self.source, {"source": "postgres"} | settings, steps)

    def pipes(self):
        return [self.source]

    def insert(self, key):
        row = self.new_row(key)
        row["body"] = f"{self.writes:04}-" * self.random.choice([1, 450])
        values = ", ".join(f"'{value}'" for value in row.values())
        self.statements.append(f"INSERT INTO people ({', '.join(row)}) VALUES ({values})")
        self.rows[key] = row | self.extra_columns

    def update(self, key):
        fields = self.changed_fields(key)
        assignments = ", ".join(f"{name} = '{value}'" for name, value in fields.items())
        self.statements.append(f"UPDATE people SET {assignments} WHERE id = {key}")
        self.rows[key] |= fields

    def delete(self, key):
        self.statements.append(f"DELETE FROM people WHERE id = {key}")
        del self.rows[key]

    def move(self, key):
        if new_key := self.free_key():
            code = f"c{new_key}-0"
            self.statements.append(
                f"UPDATE people SET id = {new_key}, code = '{code}' WHERE id = {key}"
            )
            self.rows[new_key] = self.rows.pop(key) | {"id": new_key, "code": code}

    def truncate(self):
        self.statements.append("TRUNCATE people")
        self.rows.clear()
        self.apply()

    def migrate(self):
        self.migrations += 1
        name = f"extra{self.migrations}"
        old_name = self.random.choice(list(self.extra_columns) or [None])
        kinds = ["add", "widen"] + ["drop", "rename"] * 2 * bool(old_name)
        kind = self.random.choice(kinds)

        for row in [*self.rows.values(), self.extra_columns]:
            match kind:
                case "add":
                    row[name] = self.migrations
                case "drop":
                    del row[old_name]
                case "rename":
                    row[name] = row.pop(old_name)
                case "widen" if "n" in row:
                    row["n"] = 9 - row["n"]
        action = {
            "add": f"ADD {name} int DEFAULT {self.migrations}",
            "drop": f"DROP {old_name}",
            "rename": f"RENAME {old_name} TO {name}",
            "widen": "ALTER n TYPE bigint USING 9 - n",
        }[kind]
        self.statements.append(f"ALTER TABLE people {action}")
        self.apply()

    def apply(self):
        if self.random.random() < 0.5:
            self.statements = ["BEGIN", *self.statements, "COMMIT"]
        statements, self.statements = ";\n".join(self.statements), []
        self.seed.note(statements)
        self.seed.world.postgres.sql(self.database, statements)
