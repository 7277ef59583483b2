"""The cases, by dimension.

`$n` is the size of the dimension, `$new` a name that no other case uses, and `$port` a free port.
A case that changes the shared data comes after those that read it.
"""

import json
import math

import case_data as data
from case_data import (
    REST_JSON,
    batches,
    bodies,
    create,
    files,
    load,
    numbered,
    register,
    rows,
    sessions,
)
from case_runner import Case, Cluster, Cost, Dimension, Peer, Step
from case_steps import (
    Command,
    Request,
    afterwards,
    consumed,
    duckdb,
    each,
    has,
    holds,
    listening,
    once,
    pipe,
    steps,
    written,
)

ROWS = each(r'\bid\\*": ?(\d+)', "$rows")
LAST_ROW = has(r'\bid\\*":$last\b')
TOPICS = each(r"\bt-\d+")
GROUPS = each(r"\bg-\d+")
SUBJECTS = each(r"\bs-\d+")
PIPES = each(r"\bp-\d+")
VIEWS = each(r"\bv_\d+")
USERS = each(r"\bu-\d+")
PARTITIONS = each(r'"partition(?:_id)?": ?(\d+)')
VERSIONS = each(r'"version": ?(\d+)')
HEALTHY = has("is healthy")
COUNT = has(r"\b$rows\b")

CONSOLE = "$http/console/api"
ALL = "limit=1000000"
V3 = "$http/v3/clusters/$cluster"
RECEIVER_DELAY_S = 0.05
SINK_BATCH = 100


def keld(arguments: str) -> Command:
    return Command(f"keld {arguments}")


def script(arguments: str) -> Command:
    return keld(f"kafka-{arguments} --bootstrap-server $broker")


def get(url: str, times: int = 1) -> Request:
    return Request(f"GET {url}", times=times)


def sink(*settings: str, topic: str = "rows") -> Step:
    return steps(pipe(f"from={topic}", *settings), consumed(topic))


def store(*settings: str) -> Step:
    return steps(data.make_directory, sink(*settings, "sink.location=$directory/$new", "sink.interval.ms=500"))


def source(kind: str, scheme: str = "") -> list[Step]:
    return [create(), pipe(f"source={kind}", f"source.listen={scheme}127.0.0.1:$port", "to=$new"), listening]


def database(side: str) -> list[str]:
    settings = ["host=127.0.0.1", "port=$postgres_port", "user=bench", "database=postgres"]
    return [f"{side}=postgres", *(f"{side}.{setting}" for setting in settings)]


def twice(case: Case, metric: str = "cpu_ms") -> Peer:
    return Peer(case.name, case.measure, {metric: 2})


def kcat(arguments: str, check: Step, *before: Step) -> Peer:
    case = Case(Command(f"kcat -b $broker {arguments}"), check, before=before)
    return Peer("kcat", case.measure, {"wall_ms": 1, "cpu_ms": 0.5})


def duckdb_copy(file: str, format_: str) -> Peer:
    return twice(Case(duckdb(f"COPY (FROM '$directory/{file}') TO '$directory/$new.{format_}'"), COUNT, name="DuckDB"))


def parallel_requests(cluster: Cluster) -> Cost:
    requests = math.ceil(int(cluster.expand("$rows")) / int(cluster.expand("$partitions")) / SINK_BATCH)
    return Cost(wall_ms=requests * RECEIVER_DELAY_S * 1000)


def avro_schema(doc: str) -> str:
    fields = [{"name": f"field_{number}", "type": ["null", "string"], "default": None} for number in range(20)]
    return json.dumps({"type": "record", "name": "Row", "doc": doc, "fields": fields})


def registration(doc: str) -> str:
    return json.dumps({"schema": avro_schema(doc)})


AVRO = once(register("row.avsc", "avro"), keld("produce avro --value-format auto -f rows.jsonl"))
PROTOBUF = once(register("row.proto", "protobuf"), keld("produce protobuf --value-format auto -f rows.jsonl"))
IN_PARQUET = steps(duckdb("SELECT count(*) FROM '$directory/$new/rows/**/*.parquet'"), COUNT)
TO_PARQUET = duckdb_copy("rows.jsonl", "parquet")
FROM_START = keld("config set group:$new share.auto.offset.reset=earliest")
PARTITIONER = "--partitioner murmur2_random"
READ = "-o beginning -e"
TRANSFORMS = ["step.1=filter .id >= 0", "step.2=mask .trace keep 4", "step.3=compute .total = .amount * 2"]

CONVERT = Case(
    sink("to=$new", "step.1=convert $new-value"), holds(), name="pipe: convert to Avro", before=[register("row.avsc")]
)

# The cases that parse every field of every record.
PARSERS = [
    Case(
        keld("produce $new --value-format auto -f rows.jsonl"), holds(),
        name="keld produce, Avro", before=[register("row.avsc")], peer=twice(CONVERT),
    ),
    Case(
        keld("produce $new --value-format auto -f rows.jsonl"), holds(),
        name="keld produce, Protobuf", before=[register("row.proto")],
    ),
    Case(
        keld("produce $new --format csv -f rows.csv"), holds(),
        before=[create()], peer=duckdb_copy("rows.csv", "json"),
    ),
    Case(keld("produce $new --format json --key-column id -f rows.jsonl"), holds(), before=[create()]),
    Case(
        keld(f"consume rows {READ} --value-format auto"), ROWS,
        peer=twice(Case(keld(f"consume rows {READ} --value-format raw"), ROWS, name="raw")),
    ),
    Case(
        keld(f"consume avro {READ} --value-format auto"), ROWS, before=[AVRO],
        peer=twice(Case(keld(f"consume avro {READ} --value-format avro"), ROWS, name="avro")),
    ),
    Case(keld(f"consume protobuf {READ} --value-format auto"), ROWS, before=[PROTOBUF]),
    Case(keld("consume rows --where '.id >= 0 and .status > 0'"), ROWS),
    Case(keld("consume avro --where '.id = $last'"), LAST_ROW, before=[AVRO]),
    Case(get(f"{CONSOLE}/records?topic=rows&from=earliest&export=jsonl"), ROWS, before=[sessions]),
    Case(
        Request("POST $http/topics/$new", batches('{"records":[@]}', '{"value":@}'), REST_JSON), holds(),
        name="REST proxy: produce JSON in batches", before=[create()],
    ),
    Case(
        Request(f"POST {V3}/topics/$new/records", batches(item='{"value":{"data":@}}', separator="\n")), holds(),
        name="REST proxy: produce Avro with v3", before=[sessions, register("row.avsc")],
    ),
    Case(
        Request("POST http://127.0.0.1:$port/", batches(separator="\n"), "application/x-ndjson"), holds(),
        name="HTTP source: batches", before=source("http"),
    ),
    Case(
        steps(pipe("source=file", "source.paths=$directory/rows.csv", "source.format=csv", "to=$new"), written()),
        holds(), name="file source: CSV", before=[create()],
    ),
    CONVERT,
    Case(sink("to=$new", *TRANSFORMS), holds(), name="pipe: filter, mask and compute"),
    Case(store("sink=objects", "sink.format=parquet"), IN_PARQUET, name="objects sink: Parquet", peer=TO_PARQUET),
    Case(store("sink=table"), IN_PARQUET, name="Iceberg sink: append", peer=TO_PARQUET),
    Case(keld("sql 'SELECT count(id) FROM rows'"), COUNT, before=[data.needs_sql]),
]  # fmt: skip

MIRROR = data.link("--topics rows", "rows")

# The cases that move every record of every partition.
TRANSFERS = [
    Case(
        keld("produce $new -f rows.jsonl"), holds(), before=[create()],
        peer=kcat("-P -t $new -X enable.idempotence=true -l rows.jsonl", holds(), create()),
    ),
    Case(
        keld(f"consume rows {READ}"), ROWS,
        # With its defaults, kcat waits for a second when its queue is full, and for half a second at the end.
        peer=kcat(f"-C -t rows {READ} -q -X queued.min.messages=10000000 -X fetch.wait.max.ms=10", ROWS),
    ),
    Case(keld("produce $new -K | -z zstd -f keyed.txt --transactional-id $new"), written(), holds(), before=[create()]),
    Case(keld("consume rows -g $new -o beginning -c $rows -J"), ROWS),
    Case(keld("consume rows --share $new -c $rows"), ROWS, before=[FROM_START]),
    Case(keld("consume rows --grep products --last 10"), each(r'"id":(\d+)', "10")),
    Case(keld("topic save rows $new.keld"), has("saved $rows records")),
    Case(keld("topic load rows.keld --as $new"), holds(), before=[once(keld("topic save rows rows.keld"))]),
    Case(keld(f"topic copy $new $new-copy -p 7 {PARTITIONER}"), holds("$new-copy"), before=[load()]),
    Case(keld("topic erase $new --key 1 --execute"), holds(count="$last"), before=[load()]),
    Case(
        data.poll_rest("$http/consumers/$new/instances/it/records"), ROWS, name="REST proxy: consume in a group",
        before=[
            Request("POST $http/consumers/$new", '{"name":"it","format":"json","auto.offset.reset":"earliest"}'),
            Request("POST $http/consumers/$new/instances/it/subscription", '{"topics":["rows"]}'),
            afterwards(Request("DELETE $http/consumers/$new/instances/it")),
        ],
    ),
    Case(sink("to=$new"), holds(), name="pipe: topic to topic"),
    Case(
        sink("sink=file", "sink.folder=$directory/$new"), data.read_files("*.jsonl"), ROWS,
        name="file sink", before=[data.make_directory],
    ),
    Case(store("sink=objects"), data.read_files("*.jsonl"), ROWS, name="objects sink: JSON Lines"),
]  # fmt: skip


def link_cases(mirror: Step, listed: Step) -> list[Case]:
    """The first case creates the link, and the last one ends it."""
    return [
        Case(mirror, name="keld link create, until the mirrors are complete", before=[data.standby]),
        Case(keld("link describe west -b $standby"), listed, before=[mirror]),
        Case(keld("link verify west -b $standby"), listed, before=[mirror]),
        Case(keld("link drill west -b $standby"), has("would lose 0 records"), before=[mirror]),
        Case(keld("link failover west -b $standby"), listed, before=[mirror]),
    ]


OTLP = batches('{"resourceLogs":[{"scopeLogs":[{"logRecords":[@]}]}]}', '{"body":{"stringValue":@}}', quotes=True)

RECORDS = [
    *TRANSFERS,
    *PARSERS,
    Case(keld("topic usage rows --count --over 0"), COUNT),
    Case(keld("log dump -p data/rows-0/00000000000000000000.log"), ROWS),
    Case(keld("get rows $last"), LAST_ROW, before=[data.needs_sql]),
    Case(get(f"{CONSOLE}/records?topic=rows&from=earliest&where=.id = $last"), LAST_ROW, before=[sessions]),
    Case(data.poll_rest("$http/topics/rows/partitions/0/records?offset=$offset"), ROWS, name="REST proxy: fetch"),
    Case(Request("POST http://127.0.0.1:$port/v1/logs", OTLP), holds(), name="OTLP source", before=source("otlp")),
    Case(steps(data.send_syslog, written()), holds(), name="syslog source", before=source("syslog", "tcp://")),
    Case(
        steps(pipe("source=file", "source.paths=$directory/rows.jsonl", "to=$new"), written()), holds(),
        name="file source: log lines", before=[create()],
    ),
    Case(
        sink("sink=http", "sink.url=$receiver", "sink.batch=1000"), data.read_received, ROWS,
        name="HTTP sink", before=[data.receiver()],
    ),
    Case(
        sink("sink=opensearch", "sink.url=$receiver"), data.read_received, ROWS,
        name="OpenSearch sink", before=[data.receiver()],
    ),
    *link_cases(MIRROR, has("rows")),
]  # fmt: skip

PRICING = ["from=rows", "to=$new", "step.1=compute .total = .amount + 2"]
CAPTURE = [
    data.postgres,
    data.psql("CREATE TABLE $new AS SELECT id, md5(id::text) AS trace FROM generate_series(1, $rows) id"),
    data.psql("ALTER TABLE $new ADD PRIMARY KEY (id)"),
]
SNAPSHOT = steps(pipe(*database("source"), "source.tables=public.$new"), written("$new.public.$new"))
LETTERS = "-H __dlq.errors.topic=$new -H __dlq.errors.partition=0 -H __dlq.errors.offset=0 -H __dlq.errors.group=$new"

# The cases that keep state for each record or key.
KEYS = [
    Case(keld("consume rows --last $rows"), ROWS),
    Case(keld("topic compact $new"), holds(), before=[
        load(options="-c cleanup.policy=compact"), keld("produce $new -K | -f keyed.txt"),
    ]),
    Case(keld("topic erase $new --where '.id > 0' --execute"), holds(count="1"), before=[load()]),
    Case(keld("topic redrive $new-errors --execute"), holds(), before=[
        create(), sink("to=$new", "step.1=compute .total = .trace * 2"), pipe(*PRICING, replaces=True),
    ]),
    Case(keld("group redrive $new --to-source"), holds(), before=[
        create(), create("dlq.$new", "-c errors.deadletterqueue.group.enable=true"),
        keld("config set group:$new errors.deadletterqueue.topic.name=dlq.$new"),
        keld(f"produce dlq.$new -f rows.jsonl {LETTERS}"),
    ]),
    Case(
        keld("replay $new --since 2020-01-01 --execute"), has(r"replace records +$rows +$rows\b"), holds(),
        before=[create(), sink("to=$new"), pipe(*PRICING, replaces=True)],
    ),
    Case(keld("restore $new --as $new-restored"), holds("$new-restored"), before=[
        load(options="-c remote.storage.enable=true"), keld("restore --flush --allow-data-loss"),
    ]),
    Case(sink("to=$new", "step.1=enrich rows by .id as .same or fail"), holds(), name="pipe: enrich"),
    Case(store("sink=table", "sink.mode=upsert"), IN_PARQUET, name="Iceberg sink: upsert"),
    Case(
        sink(*database("sink"), "sink.table=$new"), data.psql("SELECT count(*) FROM $new"), COUNT,
        name="PostgreSQL sink", before=[data.postgres], streams=True,
    ),
    Case(SNAPSHOT, holds("$new.public.$new"), name="PostgreSQL source: snapshot", before=CAPTURE, streams=True),
    Case(keld("pipe verify $new-copy"), has(r"equal +$rows\b"), streams=True, before=[
        *CAPTURE, SNAPSHOT, pipe("from=$new.public.$new", *database("sink"), "sink.table=copy_$new", name="$new-copy"),
        consumed("$new.public.$new", "$new-copy"),
    ]),
    Case(
        get("$sql/topics/rows/keys/$last"), LAST_ROW,
        name="SQL server: the first lookup, which builds the index", before=[data.sql_server],
    ),
    Case(
        get("$sql/topics/rows/keys/$last", 1000), has(r'"id":$last\b.*"scanned_offsets":0'), growth_max=2,
        before=[data.sql_server, get("$sql/topics/rows/keys/0")],
    ),
    Case(
        keld("sql 'CREATE MATERIALIZED VIEW $new AS SELECT id, count(*) FROM rows GROUP BY id; WAIT FOR $new'"),
        keld("sql 'SELECT count(*) FROM $new'"), COUNT, name="materialized view", before=[data.sql_server],
    ),
]  # fmt: skip

ONE_EVENT = Case(
    Request("POST http://127.0.0.1:$port/", bodies('{"id":$i}')), holds(count="$n"),
    name="HTTP source, one event per request", before=source("http"),
)  # fmt: skip
FIRST_RECORDS = each(r'"id":(\d+)', "3")
NEW_GROUP = Case(keld("consume rows -g $new -o beginning -c 3"), FIRST_RECORDS, name="a new consumer group")

REQUESTS = [
    Case(
        Request("POST $http/topics/$new", bodies('{"records":[{"value":{"id":$i}}]}'), REST_JSON), holds(count="$n"),
        name="REST proxy: one record per request", before=[create()], peer=twice(ONE_EVENT, "wall_ms"),
    ),
    ONE_EVENT,
    Case(
        sink("sink=http", "sink.url=$receiver", f"sink.batch={SINK_BATCH}"), data.read_received, ROWS,
        name="HTTP sink: 12 partitions, and a receiver that takes 50 ms", before=[data.receiver(RECEIVER_DELAY_S)],
        peer=Peer("one request per partition at a time", parallel_requests, {"wall_ms": 2}),
    ),
    Case(
        keld("consume rows --share $new -c 3"), FIRST_RECORDS, peer=twice(NEW_GROUP, "wall_ms"),
        # The first group of a cluster creates the coordinators' topics.
        before=[FROM_START, once(keld("consume rows -g first -o beginning -c 3"))],
    ),
]  # fmt: skip

DUCKDB_IN = Case(duckdb("SELECT id FROM '$directory/rows.jsonl' WHERE id IN ($values)"), each(r"\d+"), name="DuckDB")

VALUES = [
    Case(keld("consume rows --where '.id in ($values)'"), each(r'"id":(\d+)'), peer=twice(DUCKDB_IN)),
    Case(keld("topic erase rows $keys"), has(r"\b$n\b"), before=[numbered("keys", "--key $i")]),
]  # fmt: skip

COMMITTED = once(keld("group reset g rows --to earliest --execute"))

PARTITION_CASES = [
    Case(keld("topic describe rows --json"), PARTITIONS),
    Case(keld("group reset $new rows --to 1h --execute --json"), PARTITIONS),
    Case(keld("group describe g --watch 0 --json"), PARTITIONS, before=[COMMITTED]),
    Case(keld("group lag g --json"), PARTITIONS, before=[COMMITTED]),
    Case(keld("group explain g --watch 0"), COUNT, before=[COMMITTED]),
    Case(keld("topic trim rows --to latest --json"), PARTITIONS),
    Case(keld("transaction find-hanging rows"), has("PRODUCER ID")),
    Case(keld("why rows --watch 0"), has("topic rows")),
    Case(script("get-offsets --topic rows"), each(r"rows:(\d+):")),
    Case(get(f"{CONSOLE}/partitions?topic=rows&{ALL}"), PARTITIONS),
    Case(get(f"{CONSOLE}/group?group=g&watch=0&{ALL}"), PARTITIONS, before=[COMMITTED]),
    Case(get(f"{CONSOLE}/records?topic=rows&count=10"), each(r'\bid\\?":(\d+)', "10")),
    Case(get("$http/topics/rows/partitions"), PARTITIONS),
    Case(get(f"{V3}/topics/rows/partitions"), PARTITIONS),
    Case(get(f"{V3}/consumer-groups/g/lags"), PARTITIONS, before=[COMMITTED]),
    Case(keld("topic create $new -p $n"), keld("topic describe $new --json"), PARTITIONS),
    Case(keld("topic rename $new $new-renamed"), holds("$new-renamed"), before=[load()]),
    Case(keld("topic undelete $new"), holds(), before=[load(), keld("topic delete $new")]),
    *TRANSFERS,
    *link_cases(MIRROR, has("rows")),
]

NEW_TOPICS = files("$new/topics/$new-$i.properties", "partitions=1\nretention.ms=86400000\n")
CREATE_TOPICS = Case(
    keld("topic create $names -p 1 -c retention.ms=86400000"), each(r"$new-\d+"),
    name="keld topic create", before=[numbered("names", "$new-$i")],
)  # fmt: skip

GROUP_LISTS = [
    Case(keld("group list"), GROUPS),
    Case(keld("group list --lag --watch 0"), GROUPS),
    Case(keld("flow"), GROUPS),
    Case(keld("cluster health"), HEALTHY),
    Case(script("consumer-groups --describe --all-groups"), GROUPS),
    Case(get(f"{CONSOLE}/groups?lag=true&watch=0&{ALL}"), GROUPS),
    Case(get(f"{CONSOLE}/flow?{ALL}"), GROUPS),
    Case(get(f"{V3}/consumer-groups"), GROUPS),
    Case(get("$http/metrics"), GROUPS),
]

TOPIC_CASES = [
    *GROUP_LISTS,
    Case(keld("topic list"), TOPICS),
    Case(keld("topic describe $topics"), TOPICS),
    Case(keld("topic usage --over 0"), TOPICS),
    Case(keld(f"consume 't-*' {READ}"), each(r'"id":(\d+)')),
    Case(keld("group reset all $topics --to earliest --execute"), TOPICS),
    Case(keld("cluster cost"), TOPICS),
    Case(keld("cluster dirs"), has("REPLICAS")),
    Case(keld("cluster rebalance"), has("balanced")),
    Case(keld("cluster scrub"), has("VERIFIED")),
    Case(keld("why --watch 0"), has("the cluster")),
    Case(script("topics --describe"), TOPICS),
    Case(script("configs --describe --entity-type topics"), TOPICS),
    Case(script("log-dirs --describe"), TOPICS),
    Case(get(f"{CONSOLE}/topics?{ALL}"), TOPICS),
    Case(get(f"{CONSOLE}/usage?over=0&{ALL}"), TOPICS),
    Case(get(f"{CONSOLE}/health"), has('"healthy":true')),
    Case(get("$http/topics", 10), TOPICS),
    Case(get(f"{V3}/topics"), TOPICS),
    Case(get(f"{V3}/brokers/1/partition-replicas"), TOPICS),
    Case(
        get(f"{V3}/topics/-/configs"), TOPICS,
        peer=Peer("the response", lambda cluster: Cost(memory_mb=len(cluster.output) / 1e6), {"memory_mb": 2}),
    ),
    Case(
        sink("sink=file", "sink.folder=$directory/$new", topic="t-*"), data.read_files("*.jsonl"), each(r'"id":(\d+)'),
        name="file sink", before=[data.make_directory],
    ),
    *link_cases(data.link("--topics t-*", "t-*", "$n"), TOPICS),
    Case(
        keld("apply -f $new"), TOPICS, name="keld apply, changed topics",
        before=[files("$new/topics/t-$i.properties", "partitions=1\nretention.ms=86400000\n")],
    ),
    Case(
        keld("apply -f $new"), each(r"$new-\d+"),
        name="keld apply, new topics", before=[NEW_TOPICS], peer=twice(CREATE_TOPICS, "wall_ms"),
    ),
    CREATE_TOPICS,
    Case(keld("topic delete $topics"), TOPICS),
]  # fmt: skip

GROUP_CASES = [
    *GROUP_LISTS,
    Case(keld("topic readers rows"), GROUPS),
    Case(keld(f"topic copy rows $new -p 2 {PARTITIONER}"), has("offsets of $n group")),
    Case(keld("topic rename rows renamed"), keld("topic readers renamed"), GROUPS),
    Case(keld("group delete $groups"), GROUPS, before=[numbered("groups", "g-$i")]),
]

KNOWN = registration("0")

VERSION_CASES = [
    Case(Request("POST $registry/subjects/s/versions", KNOWN, times=200), has('"version":1,'), growth_max=2),
    Case(Request("POST $registry/subjects/s", KNOWN, times=200), has('"version":1,'), growth_max=2),
    Case(get("$registry/subjects/s/versions/latest", 200), has('"version":$n,'), growth_max=2),
    Case(get("$registry/subjects/s/versions", 200), each(r"\d+")),
    Case(Request("POST $registry/compatibility/subjects/s/versions", registration("new"), times=10), has("true")),
    Case(keld("schema versions s --json"), VERSIONS),
    Case(get(f"{CONSOLE}/versions?subject=s&{ALL}"), VERSIONS, before=[sessions]),
    Case(
        Request("POST $registry/subjects/$new/versions", bodies(registration("$i"))), VERSIONS,
        name="Schema Registry: register all versions",
    ),
]  # fmt: skip

SUBJECT_CASES = [
    Case(keld("schema list"), SUBJECTS),
    Case(keld("apply -f schemas"), keld("schema list"), SUBJECTS, name="keld apply, unchanged schemas"),
    Case(get("$registry/subjects", 50), SUBJECTS),
    Case(get("$registry/schemas"), SUBJECTS),
    Case(get("$registry/schemas/ids/1/versions", 200), has('"version":1'), growth_max=2),
    Case(get(f"{CONSOLE}/subjects?{ALL}"), SUBJECTS, before=[sessions]),
    Case(
        keld("apply -f $new"), each(r"$new-\d+"), name="keld apply, new schemas",
        before=[files("$new/schemas/$new-$i.avsc", avro_schema("$new $i"))],
    ),
]  # fmt: skip

RUNNING = once(keld("apply -f pipes"), written("out-*", "$n"))
PIPE_MIRROR = once(RUNNING, data.link("--pipes", "out-*", "$n"), data.drill_passes)

PIPE_CASES = [
    Case(RUNNING, keld("pipe list"), PIPES, name="keld apply, until the new pipes have written"),
    Case(keld("pipe list"), PIPES, before=[RUNNING]),
    Case(keld("flow"), PIPES, before=[RUNNING]),
    Case(keld("cluster health"), HEALTHY, before=[RUNNING]),
    Case(get(f"{CONSOLE}/pipes?{ALL}"), PIPES, before=[RUNNING, sessions]),
    Case(get("$connect/connectors?expand=status&expand=info"), PIPES, before=[RUNNING]),
    Case(get("$http/metrics"), PIPES, before=[RUNNING]),
    Case(keld("link drill west -b $standby"), PIPES, before=[PIPE_MIRROR]),
    Case(keld("link failover west -b $standby"), keld("pipe list -b $standby"), PIPES, before=[PIPE_MIRROR]),
]

APPLIED = once(data.needs_sql, keld("apply -f views"))

VIEW_CASES = [
    Case(APPLIED, VIEWS, name="keld apply, new views"),
    Case(keld("apply -f views"), keld("sql 'SHOW VIEWS'"), VIEWS, name="keld apply, unchanged views", before=[APPLIED]),
    Case(keld("sql 'SHOW VIEWS'"), VIEWS, before=[APPLIED]),
    Case(keld("flow"), VIEWS, before=[APPLIED]),
]

GRANTED = once(keld("apply -f users"))

USER_CASES = [
    Case(GRANTED, USERS, name="keld apply, new users with ACLs and quotas"),
    Case(keld("apply -f users"), keld("acl list"), USERS, name="keld apply, unchanged users", before=[GRANTED]),
    Case(keld("acl list"), USERS, before=[GRANTED]),
    Case(keld("role give reader $users"), keld("role list"), USERS, before=[
        keld("role allow reader read -t rows"), numbered("users", "u-$i"),
    ]),
    Case(get(f"{CONSOLE}/rights?{ALL}"), USERS, before=[GRANTED, sessions]),
    Case(get(f"{CONSOLE}/quotas?{ALL}"), USERS, before=[GRANTED, sessions]),
    Case(get(f"{V3}/acls"), USERS, before=[GRANTED, sessions]),
]  # fmt: skip

SOME_TOPICS = steps(numbered("topics", "t-$i"), keld("topic create $topics"), data.one_record_each, data.groups("t-$i"))
SOME_PIPES = files("pipes/pipes/p-$i.properties", "from=rows\nto=out-$i\n")
SOME_VIEWS = files("views/views/v_$i.sql", "CREATE MATERIALIZED VIEW v_$i AS SELECT id, count(*) FROM rows GROUP BY id")
SOME_VERSIONS = Request("POST $registry/subjects/s/versions", bodies(registration("$i")))
SOME_SUBJECTS = steps(files("schemas/schemas/s-$i.avsc", avro_schema("$i")), keld("apply -f schemas"))
SOME_USERS = files("users/users/u-$i.properties", "read=topic:t-$i, group:g-$i\nproducer_byte_rate=1048576\n")
AUTHORIZER = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
]

DIMENSIONS = [
    Dimension("records", 20_000, [rows(lambda n: n)], RECORDS, streams=True),
    Dimension("keys", 5_000, [rows(lambda n: n)], KEYS, overrides=["keld.remote.location=$store"]),
    Dimension("fields", 100, [rows(1000, extra_fields=lambda n: n)], PARSERS),
    Dimension("partitions", 30, [rows(lambda n: 20 * n, partitions=lambda n: n), sessions], PARTITION_CASES),
    Dimension("requests", 100, [rows(lambda n: 12 * n, partitions=12)], REQUESTS),
    Dimension("values", 100, [rows(100_000), numbered("values", "$i", ",")], VALUES),
    Dimension("topics", 200, [SOME_TOPICS, sessions], TOPIC_CASES),
    Dimension("groups", 200, [rows(100), data.groups("rows"), sessions], GROUP_CASES),
    Dimension("versions", 20, [SOME_VERSIONS], VERSION_CASES),
    Dimension("subjects", 100, [SOME_SUBJECTS], SUBJECT_CASES),
    Dimension("pipes", 3, [rows(1), SOME_PIPES], PIPE_CASES),
    Dimension("views", 2, [rows(100), SOME_VIEWS], VIEW_CASES),
    Dimension("users", 100, [SOME_USERS], USER_CASES, overrides=AUTHORIZER),
]
