"""Turns a log of changes into rows, as a receiver that knows only the manual would."""

import json
from dataclasses import dataclass

# The value of a large column that an update did not change.
UNCHANGED = "__debezium_unavailable_value"


def row_of(value):
    return value["after"] if "op" in value else value


@dataclass
class Event:
    """A key as text, and its value. A tombstone's value is `None`."""

    key: str
    value: dict | None

    @classmethod
    def of_value(cls, value):
        """Reads the output of a sink that writes only values."""
        assert value is not None, "a tombstone does not say which key was deleted"
        if value.get("__deleted"):
            return cls(key_text(value["__key"].get("id")), None)
        row = value.get("after") or value.get("before") or value
        return cls(key_text(row.get("id")), value)


def key_text(number):
    return json.dumps({"id": number}, separators=(",", ":"))


def is_before(change, truncation):
    """Compares two change events, which may be in different partitions."""
    first, second = change["source"], truncation["source"]
    if first["lsn"] is not None and second["lsn"] is not None:
        return first["lsn"] < second["lsn"]
    return first["ts_ms"] <= second["ts_ms"]


def current_rows(events):
    """The rows after `events`, which are in order for each key."""
    events = list(events)
    truncations = [it.value for it in events if it.value and it.value.get("op") == "t"]

    def is_truncated(value):
        return any(is_before(value, at) for at in truncations)

    latest = {}
    for event in events:
        operation = (event.value or {}).get("op")
        if event.value is None or operation == "d":
            latest.pop(event.key, None)
        elif operation != "t":
            row, old = row_of(event.value), latest.get(event.key)
            # An update can move a row into a topic in which its key has only a truncated one.
            old_row = {} if operation == "c" or not old or is_truncated(old) else row_of(old)
            row |= {name: old_row[name] for name in old_row if row.get(name) == UNCHANGED}
            latest[event.key] = event.value

    return [row_of(value) for value in latest.values() if not is_truncated(value)]
