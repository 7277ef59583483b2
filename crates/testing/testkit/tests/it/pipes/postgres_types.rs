//! The column types of generated PostgreSQL tables, with ordinary and extreme values.

/// SQL that defines the test's custom column types and the function `noise`, which generates text
/// that does not compress.
pub(super) const PRELUDE: &str = "
    CREATE DOMAIN item_id AS bigint CHECK (VALUE >= 0);
    CREATE DOMAIN label AS varchar(20) NOT NULL;
    CREATE DOMAIN moment AS timestamp(3);
    CREATE TYPE mood AS ENUM ('sad', 'so so', 'żółw');
    CREATE TYPE pair AS (number int, note text);
    CREATE FUNCTION noise(seed int, digests int) RETURNS text IMMUTABLE LANGUAGE sql
        AS 'SELECT string_agg(md5(seed || ''/'' || n), '''') FROM generate_series(1, digests) n';
";

/// A PostgreSQL column type that generated tables can use, with sample values.
pub(super) struct ColumnType {
    pub(super) sql: &'static str,
    /// SQL expressions for values. `$n` becomes a number below a million, `$long` any `bigint` and
    /// `$double` any finite `float8`. A key has one expression, which is distinct for each `$n`.
    pub(super) samples: &'static [&'static str],
    pub(super) is_nullable: bool,
    /// Whether Debezium encodes the type as Keld does. `docs/pipes/postgres-cdc.md` lists the others.
    pub(super) is_like_debezium: bool,
}

const fn of(sql: &'static str, samples: &'static [&'static str]) -> ColumnType {
    ColumnType { sql, samples, is_nullable: true, is_like_debezium: true }
}

/// Defines a test column type whose values Keld emits in PostgreSQL's text format, while Debezium
/// encodes them differently.
const fn as_text(sql: &'static str, samples: &'static [&'static str]) -> ColumnType {
    ColumnType { is_like_debezium: false, ..of(sql, samples) }
}

pub(super) const KEYS: &[ColumnType] = &[
    of("int", &["$n"]),
    of("bigint", &["9223372036854775807 - $n"]),
    of("item_id", &["$n"]),
    of("text", &["'ż''\"\\ $n'"]),
    of("uuid", &["md5('$n')"]),
    of("date", &["date '1969-12-20' + $n"]),
    of("timestamp", &["timestamp '2026-01-01' + interval '$n microseconds'"]),
    of("bytea", &["'\\xff00'::bytea || int4send($n)"]),
    of("numeric(9,2)", &["$n / 4.0"]),
    // This key is itself a TOAST value.
    as_text("varchar", &["noise($n, 70)"]),
];

pub(super) const TOASTED: &[ColumnType] = &[
    of("text", &["noise($n, 100)", "noise($n, 300)", "'small'"]),
    of("jsonb", &["jsonb_build_object('noise', noise($n, 200))"]),
    as_text("bytea", &["convert_to(noise($n, 200), 'UTF8')"]),
    as_text("text[]", &["ARRAY[noise($n, 200), NULL]"]),
];

pub(super) const TYPES: &[ColumnType] = &[
    of("boolean", &["true", "false"]),
    of("smallint", &["-32768", "32767", "$n % 1000"]),
    of("int", &["-2147483648", "2147483647", "$n"]),
    of("bigint", &["'$long'", "'-9223372036854775808'", "0"]),
    of("real", &["$n / 7.0", "'3.4028235e38'", "'1e-37'", "10"]),
    of("float8", &["'$double'", "'$double'", "'-0'", "10", "'NaN'", "'Infinity'", "'-Infinity'"]),
    of("numeric", &["'$long.$n'", "'12345678901234567890123456789.000000000000000000010'", "10"]),
    as_text("numeric", &["'NaN'", "'1e-30'", "$n"]),
    of("numeric(12,3)", &["-$n / 8.0", "0"]),
    of("text", &["''", "'żółw 🐢 $n'", "E'a\\\\b\\n\\t\"''\\x01'", "'null'", "'{\"a\":1}'"]),
    of("varchar(10)", &["'$n'", "' padded '"]),
    of("char(5)", &["'a'", "''"]),
    ColumnType { is_nullable: false, ..of("label", &["'l$n'"]) },
    of("item_id", &["$n"]),
    of("mood", &["'sad'", "'so so'", "'żółw'"]),
    of("uuid", &["md5('$n')"]),
    of("bytea", &["''", "'\\x00ff80'", "int8send('$long')"]),
    of(
        "json",
        &["'{\"b\": 1,  \"a\": [1.10, 1e400], \"b\": 2}'", "'null'", "'\"\\u0000\"'", "'$n'"],
    ),
    of("jsonb", &["'{\"wei\": 1234567890123456789$n}'", "'null'", "'\"12\"'", "'[]'"]),
    of("xml", &["'<a b=\"$n\">&amp;</a>'"]),
    of(
        "date",
        &["date '1900-01-01' + $n", "'9999-12-31'", "'0044-03-15 BC'", "'infinity'", "'-infinity'"],
    ),
    of("time", &["time '00:00' + $n * interval '86.399 ms'", "'23:59:59.999999'", "'24:00'"]),
    of("time(2)", &["'12:30:01.25'", "'00:00'"]),
    of(
        "timestamp",
        &[
            "timestamp '1969-12-25' + $n * interval '1.000001 s'",
            "'9999-12-31 23:59:59.999999'",
            "'0044-03-15 12:00:00.5 BC'",
            "'infinity'",
            "'-infinity'",
        ],
    ),
    of(
        "timestamp(0)",
        &[
            "timestamp '2026-01-01' + $n * interval '1 s'",
            "'1066-10-14 09:00'",
            "'infinity'",
            "'-infinity'",
        ],
    ),
    as_text("moment", &["'2026-12-24 12:00:00.123'", "'12345-01-01 00:00:00.001'"]),
    of(
        "timestamptz",
        &[
            "timestamptz '2026-03-29 00:00+05:45' + $n * interval '0.010001 s'",
            "'0044-03-15 12:00+00 BC'",
            "'infinity'",
            "'-infinity'",
        ],
    ),
    of("inet", &["'192.0.2.1'", "'2001:db8::1/64'"]),
    of("cidr", &["'192.0.2.0/24'"]),
    of("macaddr", &["'08:00:2b:01:02:03'"]),
    of("int4range", &["int4range(-1, $n)", "'empty'"]),
    of("int[]", &["ARRAY[$n, NULL]", "'{}'"]),
    of("bigint[]", &["'{$long}'"]),
    of("boolean[]", &["'{t,f,NULL}'"]),
    of("float8[]", &["'{$double,1}'"]),
    of("text[]", &["ARRAY['a b', 'NULL', '', NULL, '{,\"}\\']", "'{}'"]),
    of("uuid[]", &["ARRAY[md5('$n')]"]),
    as_text("numeric[]", &["'{1.10,NaN,$long}'"]),
    as_text("int[][]", &["'{{1,2},{3,$n}}'", "'[0:1]={1,2}'"]),
    as_text("date[]", &["'{2026-12-24,infinity}'"]),
    as_text("jsonb[]", &["ARRAY['{\"a\": $n}', 'null']"]),
    as_text("mood[]", &["'{sad,\"so so\"}'"]),
    as_text("pair", &["ROW($n, 'a \"b\", c')", "ROW(NULL, '')"]),
    as_text("interval", &["'1 year 2 mons -3 days 04:05:06.789'", "$n * interval '-1 s'"]),
    as_text("timetz", &["'12:00:00.5+05:45'"]),
    as_text("money", &["$n / 100.0"]),
    as_text("bit(4)", &["B'1010'"]),
    as_text("varbit", &["B''", "B'101'"]),
    as_text("point", &["point($n, 0.1)"]),
    as_text("tsvector", &["'a:1 fat:2 cat'"]),
];
