"""Random nested records with repeated names and values, and the effect of transforms on them.

A shape is a `Kind`, a `Union`, a dict of shapes, a `Map`, or a list with one shape.
fastavro gives each value its meaning.
"""

import copy
import dataclasses
import datetime
import io
import itertools

import fastavro

NAMES = ["a", "b", "value"]
# As bytes, 53 and 12594 spell the numerals 5 and 12.
COUNTS = [53, 1000, 12594]


@dataclasses.dataclass(frozen=True)
class Kind:
    base: str
    sql: str
    logical: str = ""
    connect: str = ""
    scale: int = 0
    unit: datetime.timedelta | None = None


class Map(dict):
    """Two keys with the same shape."""


class Union(tuple):
    """Kinds, of which `None` stands for null."""

    __slots__ = ()


def only_kind(shape):
    """The kind of every value of `shape` that is not null, if there is one."""
    kinds = [kind for kind in shape if kind] if isinstance(shape, Union) else [shape]
    return kinds[0] if len(kinds) == 1 and isinstance(kinds[0], Kind) else None


MS, US = datetime.timedelta(milliseconds=1), datetime.timedelta(microseconds=1)
LONG, TEXT, BYTES = Kind("long", "bigint"), Kind("string", "text"), Kind("bytes", "bytea")
MILLIS = Kind("long", "timestamp(3)", "timestamp-millis", "io.debezium.time.Timestamp", unit=MS)
MICROS = Kind("long", "timestamp(6)", "timestamp-micros", "io.debezium.time.MicroTimestamp", unit=US)
DATE = Kind("int", "date", "date", "io.debezium.time.Date", unit=datetime.timedelta(days=1))
TIME = Kind("long", "time(6)", "time-micros", "io.debezium.time.MicroTime")
DECIMALS = [Kind("bytes", f"numeric(12,{n})", "decimal", "org.apache.kafka.connect.data.Decimal", n) for n in (2, 3, 5)]
KINDS = [LONG, TEXT, BYTES, MILLIS, MICROS, DATE, TIME, *DECIMALS]
WIDER = {MILLIS: MICROS, DECIMALS[0]: DECIMALS[2], DECIMALS[1]: DECIMALS[2]}


def nullable(random, kind):
    return Union(random.sample([kind, None], 2)) if random.random() < 0.4 else kind


def random_shape(random, kinds, has_unions=False, depth=0):
    def field():
        if random.random() < 0.7 - 0.4 * depth:
            inner = random_shape(random, kinds, has_unions, depth + 1)
        elif has_unions and random.random() < 0.25:
            inner = Union(random.sample([None, random.choice(DECIMALS), random.choice([MILLIS, MICROS, DATE])], 3))
        else:
            inner = random.choice(kinds)
        single = nullable(random, inner) if isinstance(inner, Kind) else inner
        return random.choice([[inner], Map(a=inner, b=inner), single, single, single])

    return {name: field() for name in NAMES}


def avro_schema(shape, replaced=None, numbers=None):
    numbers = numbers or itertools.count()
    if isinstance(shape, Union):
        kinds = sorted(shape, key=bool) if replaced else shape
        return [avro_schema(kind, replaced) if kind else "null" for kind in kinds]
    if isinstance(shape, Map):
        return {"type": "map", "values": avro_schema(shape["a"], replaced, numbers)}
    if isinstance(shape, list):
        return {"type": "array", "items": avro_schema(shape[0], replaced, numbers)}
    if isinstance(shape, dict):
        fields = [{"name": name, "type": avro_schema(inner, replaced, numbers)} for name, inner in shape.items()]
        # Protobuf has no null, so a target needs defaults for the fields that are not set.
        fields = [it | {"default": None} if replaced and isinstance(it["type"], list) else it for it in fields]
        return {"type": "record", "name": f"R{next(numbers)}", "fields": fields}
    kind = (replaced or {}).get(shape, shape)
    sizes = {"precision": 12, "scale": kind.scale} if kind.scale else {}
    return {"type": kind.base, "logicalType": kind.logical} | sizes if kind.logical else kind.base


def stored(random, shape, has_nulls):
    """A value as a format stores it: counts and bytes."""
    if isinstance(shape, Union):
        kind = random.choice([kind for kind in shape if kind or has_nulls])
        return kind and stored(random, kind, has_nulls)
    if isinstance(shape, list):
        return [stored(random, shape[0], has_nulls) for _ in range(2)]
    if isinstance(shape, dict):
        return {name: stored(random, inner, has_nulls) for name, inner in shape.items()}
    count = random.choice(COUNTS)
    return {"bytes": count.to_bytes(1 + count.bit_length() // 8), "string": str(count)}.get(shape.base, count)


def encode(schema, value):
    data = io.BytesIO()
    fastavro.schemaless_writer(data, schema, value)
    return data.getvalue()


def decode(schema, data):
    return fastavro.schemaless_reader(io.BytesIO(data), schema)


def paths(shape, parent=()):
    """The paths below `shape`. An array is entered at its last item."""
    children = shape.items() if isinstance(shape, dict) else [(-1, shape[0])] if isinstance(shape, list) else []
    for key, inner in children:
        if key != "id":
            yield (*parent, key)
            yield from paths(inner, (*parent, key))


def at(value, path):
    return at(value[path[0]], path[1:]) if path else value


def text(path):
    return "".join("[1]" if key == -1 else f".{key}" for key in path)


def literal(value):
    return f"'{value.isoformat()}'" if hasattr(value, "isoformat") else str(value)


def comparable(shape):
    return [path for path in paths(shape) if (only_kind(at(shape, path)) or LONG).logical]


def values(rows, path):
    return [at(row, path) for row in rows if at(row, path) is not None]


def random_step(random, shape, rows, has_counts):
    """Applies a transform to `shape` and `rows`, and returns its text."""
    path = random.choice(list(paths(shape)))
    kind, name = only_kind(at(shape, path)), random.choice([*NAMES, "x", "y", "z"])
    is_scalar = kind and (has_counts or not kind.logical)
    choices = [("project", True), ("filter", path in comparable(shape)), ("copy", is_scalar)]
    choices += [("add", is_scalar and kind.unit), ("mask", kind == TEXT)]
    is_item = any(isinstance(at(shape, path[:length]), list | Map) for length in range(len(path)))
    is_movable = not is_item and len(at(shape, path[:-1])) > 2
    choices += [("remove", is_movable), ("rename", is_movable), ("rename", is_movable)]

    actions = [action for action, is_possible in choices if is_possible]
    match random.choices(actions, [0.3 if action == "project" else 1 for action in actions])[0]:
        case "project":
            return "project " + " ".join(f".{field}" for field in random.sample(list(shape), len(shape)))
        case "filter":
            low, high = (literal(pick(values(rows, path))) for pick in (min, max))
            return f"filter {text(path)} >= {low} and {text(path)} <= {high} or not {text(path)}"
        case "copy":
            for tree in [shape, *rows]:
                tree[name] = copy.deepcopy(at(tree, path))
            return f"compute .{name} = {text(path)}"
        case "add":
            shape[name] = at(shape, path)
            for row in rows:
                row[name] = at(row, path) and at(row, path) + 1000 * kind.unit
            return f"compute .{name} = {text(path)} + 1000"
        case "mask":
            for row in rows:
                at(row, path[:-1])[path[-1]] = at(row, path) and "*" * len(at(row, path))
            return f"mask {text(path)}"
        case "remove":
            for tree in [shape, *rows]:
                del at(tree, path[:-1])[path[-1]]
            return f"remove {text(path)}"
        case _:
            for tree in [shape, *rows]:
                tree[name] = at(tree, path[:-1]).pop(path[-1])
            return f"rename {text(path)} .{name}"
