"""One seed: an input, random steps, a pipe to every kind of sink, and the checks of them all."""

import json
import time
from random import Random

from processes import NotYet, eventually, require

from .destinations import KINDS, Iceberg, Postgres, Rekeyed, Topic
from .events import UNCHANGED
from .inputs import POISON_KEYS, SECRET, CompactedTopic, Table
from .steps import HIDING, output_of, random_steps

# A part of the advice with which a pipe stops.
GAP = "--accept-gaps"

COMPACTION = "delete.retention.ms=1,min.cleanable.dirty.ratio=0,segment.ms=100"
RETENTION = "retention.ms=100,segment.ms=100"


def comparable(rows):
    """A missing field equals null, because a table cannot tell them apart."""
    rows = ({name: it for name, it in row.items() if it is not None} for row in rows)
    return sorted((row for row in rows if row.get("id") not in POISON_KEYS), key=by_id)


def abridged(rows, others):
    """The `rows` that are not among `others`, without their long texts."""
    return [" ".join(f"{k}={v!s:.16}" for k, v in it.items()) for it in rows if it not in others]


def by_id(row):
    return row.get("id", 0), row.get("topic", ""), row.get("code", "")


class Seed:
    def __init__(self, number, world):
        self.number = number
        self.world = world
        self.node = world.node
        self.random = Random(number)
        self.journal = world.directory / f"seed-{number}.log"
        self.steps = random_steps(self.random)
        self.is_hidden = any(step in HIDING for step in self.steps)
        self.input = (Table if number % 3 else CompactedTopic)(self, self.is_hidden)
        # The pipes that have the seed's steps.
        places = ["sinks", "sinks", "middle"] + ["source"] * isinstance(self.input, Table)
        self.place = self.random.choice(places)
        self.middle = f"middle{number}"
        self.destinations = []
        self.paused = set()
        # The reasons for which each pipe may fail, and the pipes that have.
        self.excuses = {}
        self.stopped = set()
        self.cleanups = 0
        self.poisoned = 0
        self.comparisons = 0
        self.failure = None

    def note(self, text):
        with self.journal.open("a") as journal:
            journal.write(f"{time.strftime('%T', time.gmtime())} {text}\n")

    def create_pipe(self, name, settings, steps):
        for number, text in enumerate(steps, 1):
            settings[f"step.{number}"] = text.format(self.input.ROW)
        self.note(f"create {name}: {settings}")
        flags = (f"--config={key}={value}" for key, value in settings.items())
        # A step that no record has needed yet gets a warning.
        self.node.keld("pipe", "create", name, "--no-strict", *flags)
        self.excuses[name] = set()

    def steps_at(self, place):
        return [step.text for step in self.steps if place == self.place]

    def create(self):
        self.input.create(self.random.choice([1, 2, 3]), self.steps_at("source"))
        topic = self.input.topic
        if self.place == "middle":
            policy = "compact" if isinstance(self.input, CompactedTopic) else "delete"
            flags = ["--partitions", self.random.choice([1, 2]), "-c", f"cleanup.policy={policy}"]
            self.node.keld("topic", "create", self.middle, *flags)
            settings = {"from": topic, "to": self.middle}
            self.create_pipe(self.middle, settings, self.steps_at("middle"))
            topic = self.middle

        for kind in KINDS:
            # Without the old row, the old key of an update or a delete is unknown.
            if kind is Rekeyed and not self.input.has_old_rows:
                continue
            destination = kind(self, topic)
            steps = self.steps_at("sinks") + destination.own_steps()
            self.create_pipe(destination.pipe, {"from": topic} | destination.settings(), steps)
            self.destinations.append(destination)
        self.compare()

    def control(self, pipe, action):
        self.note(f"{action} {pipe}")
        path = f"/connectors/{pipe}/{action}"
        eventually(f"{path} is accepted", lambda: self.node.request("PUT", path))

    def pause_some(self):
        for pipe in self.excuses:
            if self.random.random() < 0.4:
                self.control(pipe, "pause")
                self.paused.add(pipe)

    def resume(self):
        for pipe in sorted(self.paused):
            self.control(pipe, "resume")
        self.paused.clear()

    def live(self, is_last):
        """One round of events. Only the last may leave a gap, which ends most pipes."""
        if self.random.random() < 0.7:
            self.pause_some()
        events = [self.truncate, self.migrate, self.migrate, self.clean_up, self.clean_up]
        events += [self.poison] * (self.is_hidden and isinstance(self.input, CompactedTopic))
        events = self.random.choices(events, k=self.random.randint(1, 2))
        if is_last and self.random.random() < 0.4:
            events.append(self.trim)

        self.input.change()
        for event in events:
            self.note(f"EVENT {event.__name__}")
            event()
            if self.random.random() < 0.8:
                self.input.change()

    def truncate(self):
        self.input.truncate()

    def migrate(self):
        self.input.migrate()

    def poison(self):
        """Sends a record with a secret that fails before it is masked."""
        self.poisoned += 1
        self.input.poison(is_json=self.steps[0].kind == "compute")

    def clean_up(self):
        """Lets retention or compaction remove everything that it may."""
        self.cleanups += 1
        is_compacted = isinstance(self.input, CompactedTopic)
        configs = COMPACTION if is_compacted else RETENTION
        # A target that a pipe creates later would get these configs too.
        targets = [it for own in self.destinations if isinstance(own, Topic) for it in own.topics()]
        self.node.keld("topic", "create", *targets, "--if-not-exists")
        self.world.configure(self.input.topic, configs)

        canary = f"canary{self.number}-{self.cleanups}"
        configs += ",cleanup.policy=compact" * is_compacted
        self.world.await_cleanup(canary, configs, self.input.close_segments)

    def trim(self):
        if isinstance(self.input, CompactedTopic):
            self.world.configure(self.input.topic, "cleanup.policy=[compact,delete]")
        self.node.keld("topic", "trim", self.input.topic, "--to", "latest", "--execute")
        for destination in self.destinations:
            # A copy of a table gets a snapshot instead.
            is_copy = isinstance(self.input, Table) and type(destination) in (Postgres, Iceberg)
            if self.place != "middle" and not is_copy:
                self.excuses[destination.pipe].add(GAP)
        if self.place == "middle":
            self.excuses[self.middle].add(GAP)

    def has_stopped(self, pipe, states):
        status = states[pipe]
        if status["state"] == "failed" and any(it in str(status) for it in self.excuses[pipe]):
            self.note(f"stopped as expected: {status}")
            self.stopped.add(pipe)
        return pipe in self.stopped

    def difference(self, destination, states):
        """Says how a destination differs from the model, unless it has stopped as expected."""
        upstream = [self.middle] * (self.place == "middle")
        if any(self.has_stopped(pipe, states) for pipe in [destination.pipe, *upstream]):
            return None

        expected = comparable(destination.expected(output_of(self.steps, self.input.rows)))
        found = comparable(destination.rows())
        if not destination.IS_TABLE:
            # A log may leave a large value to the earlier events, even to those of another key.
            rows = {row["id"]: row for row in expected}
            for row in found:
                unchanged = [name for name, it in row.items() if it == UNCHANGED]
                row |= {name: rows.get(row["id"], {}).get(name) for name in unchanged}

        status = states[destination.pipe]
        if found == expected and status["state"] == "running":
            return None
        missing, extra = abridged(expected, found), abridged(found, expected)
        return f"\n  {status}\n    missing {missing}\n    extra {extra}"

    def compare(self):
        """Waits until each destination equals the model, or its pipe has stopped as expected."""
        self.resume()
        pending = list(self.destinations)

        def require_equal():
            states = self.world.states()
            differences = {it: self.difference(it, states) for it in pending}
            pending[:] = [it for it in pending if differences[it]]
            require(not pending, "".join(filter(None, differences.values())))

        eventually("the destinations equal the model", require_equal, interval=0.5)
        self.comparisons += len(self.destinations)
        self.note("the destinations equal the model")

    def finish(self):
        """Looks for the secret in everything that a pipe wrote, and for rejected valid records."""
        places = {it.pipe: it.written() for it in self.destinations}
        for pipe in self.excuses:
            errors = self.world.topic_text(f"{pipe}-errors")
            # A dead letter has no key if the key might be a copy of a hidden field.
            keys = [line.split(" ")[2] for line in errors.splitlines() if line[:1].isdigit()]
            are_poison = all(json.loads(key)["id"] in POISON_KEYS for key in keys if key)
            assert are_poison and len(keys) <= self.poisoned, f"{pipe} has rejected: {errors:.900}"
            places[f"{pipe}-errors"] = errors

        written = {"middle": self.middle, "source": self.input.topic}.get(self.place)
        for topic in filter(None, [written, "__keld_pipes", "__keld_pipe_positions"]):
            places[topic] = self.world.topic_text(topic)
        places["the node's log"] = self.node.log.read_text(errors="replace")
        for place, text in places.items():
            at = text.find(SECRET)
            assert at < 0, f"{place} has a masked value: {text[max(at - 300, 0) : at + 100]}"

        for destination in self.destinations:
            destination.discard()

    def fail(self, reason):
        """Ends the seed, and adds its pipes' statuses and its input to its journal."""
        self.failure = reason
        self.note(f"FAILED: {reason}")
        try:
            for pipe in self.excuses:
                self.note(self.node.keld("pipe", "explain", pipe))
                self.control(pipe, "pause")
            for topic in [self.input.topic, self.middle, *(f"{it}-errors" for it in self.excuses)]:
                self.note(f"{topic}:\n{self.world.topic_text(topic)}")
        except (AssertionError, NotYet) as error:
            self.note(f"no further details: {error}")
