"""Runs histories side by side on shared servers, so that they share each restart and each wait."""

import json
import traceback
from concurrent.futures import ThreadPoolExecutor
from random import Random

from databases import MariaDb, MySql, Postgres
from history import History
from node import Node
from processes import eventually, require
from workloads import MySqlWorkload, PostgresWorkload

# A seed's source, by its remainder.
SOURCES = [
    (Postgres, PostgresWorkload),
    (MySql, MySqlWorkload),
    (Postgres, PostgresWorkload),
    (MariaDb, MySqlWorkload),
]


def group_of(seed):
    """Names the group of five seeds, with one kind of source, that decides a seed's events.

    Larger groups cost more for each seed, because idle pipes poll while they wait for the others.
    """
    return f"{seed // (5 * len(SOURCES))}-{seed % len(SOURCES)}"


def in_parallel(action, items):
    with ThreadPoolExecutor(max(len(items), 1)) as pool:
        list(pool.map(action, items))


class Group:
    def __init__(self, seeds, directory, keld, installations):
        self.directory = directory
        self.keld = keld
        self.random = Random(group_of(seeds[0]))
        self.lake = directory / "lake"
        self.lake.mkdir(parents=True)

        def server(kind, name):
            settings = [it for it in kind.SETTINGS if self.random.random() < 0.5]
            # MySQL cannot change this setting after its initialization.
            case = "lower" if "--lower-case-table-names=1" in settings else "exact"
            template = directory.parent / f"template-{name}-{case}"
            created = kind(installations[kind], directory / name, template)
            created.settings = settings
            return created

        self.target = server(Postgres, "target")
        self.sources = {}
        self.histories = []
        for seed in seeds:
            kind, workload = SOURCES[seed % len(SOURCES)]
            if kind not in self.sources:
                self.sources[kind] = server(kind, kind.__name__.lower())
            self.histories.append(History(seed, self, self.sources[kind], workload))
        self.node = Node(keld, directory / "first-cluster", self.lake)
        self.has_failed_over = False
        self.servers = [self.node, self.target, *self.sources.values()]

    def running(self):
        return [history for history in self.histories if not history.failure]

    def each(self, action):
        """Runs a step of all histories. One that fails takes no further part."""

        def step(history):
            try:
                action(history)
            except Exception:  # noqa: BLE001 - reported as the seed's failure
                history.fail(traceback.format_exc(limit=-3))

        in_parallel(step, self.running())

    def events(self):
        """All events in a random order. Others may come between a backup and its restore."""
        sequences = [
            [self.kill_node],
            [self.fail_over_cluster],
            [self.fail_over_sources],
            [self.back_up_sources, self.restore_sources],
            [self.back_up_copies, self.restore_copies],
        ]
        turns = [sequence for sequence in sequences for _ in sequence]
        self.random.shuffle(turns)
        return [sequence.pop(0) for sequence in turns]

    def run(self, progress):
        try:
            self.node.start()
            in_parallel(lambda server: server.create(), [self.target, *self.sources.values()])
            self.each(History.create)
            self.node.compact_often()
            for event in self.events():
                if not self.running():
                    return
                progress(event.__name__)
                self.each(History.live)
                for history in self.running():
                    history.note(f"EVENT {event.__name__}")
                event()
                self.each(History.resume)

            progress("finish")
            self.each(History.finish)
            self.require_no_dead_letters()
        except Exception:  # noqa: BLE001 - reported as the failure of each seed
            reason = traceback.format_exc()
            for history in self.running():
                history.failure = reason
        finally:
            for server in self.servers:
                server.kill()

    def require_no_dead_letters(self):
        topics = self.node.keld("topic", "list").split()
        self.each(lambda history: history.require_clean(topics))

    def kill_node(self):
        self.each(History.fall_behind)
        self.node.kill()
        self.each(History.write)
        self.node.start()

    def on_sources(self, action):
        in_parallel(action, list(self.sources.values()))

    def back_up_sources(self):
        self.each(History.fall_behind)
        self.on_sources(lambda server: server.back_up())
        self.each(History.restart_source)

    def restore_sources(self):
        self.each(History.fall_behind)
        self.on_sources(lambda server: server.restore())
        self.each(History.restart_source)
        # A source that is still paused then finds other transactions at its position.
        self.each(History.write)

    def fail_over_sources(self):
        self.each(History.fall_behind)
        self.on_sources(lambda server: server.prepare_standby())
        if self.random.random() < 0.5:
            # The standby lacks these transactions.
            self.each(History.write)
        self.on_sources(lambda server: server.promote_standby())
        self.each(History.restart_source)
        self.each(History.write)

    def with_copies_down(self, server_action, lake_action):
        self.each(History.fall_behind)
        self.each(lambda history: history.pause(history.lake))
        server_action()

        def require_stopped():
            groups = json.loads(self.node.keld("group", "list", "-o", "json"))
            lakes = {f"keld-pipe-{history.lake}" for history in self.running()}
            active = [it for it in groups if it["group"] in lakes and it["state"] != "Empty"]
            require(not active, active)

        eventually("the Iceberg sinks have stopped", require_stopped, interval=0.5)
        self.each(lake_action)

    def back_up_copies(self):
        self.with_copies_down(self.target.back_up, History.back_up_lake)

    def restore_copies(self):
        self.with_copies_down(self.target.restore, History.restore_lake)

    def fail_over_cluster(self):
        standby = Node(self.keld, self.directory / "second-cluster", self.lake)
        self.servers.append(standby)
        standby.start()
        standby.keld("link", "create", "west", "--from", self.node.address, "--pipes")

        def require_mirrored():
            keys = standby.records("__keld_mirrored_pipes", "%k").split()
            keys += standby.records("__keld_mirrored_pipe_positions", "%k").split()
            for history in self.running():
                needed = [f"pipe/{pipe}" for pipe in history.pipes()]
                needed += [f"{history.source}/*/table/{it}" for it in history.topics.values()]
                require(set(needed) <= set(keys), f"the standby lacks one of {needed}")

        eventually("the standby has the pipes", require_mirrored, interval=1)
        if self.random.random() < 0.5:
            # The copies and the replication slots get ahead of the standby.
            standby.keld("link", "pause", "west")
            self.each(History.live)
        self.each(History.fall_behind)

        self.require_no_dead_letters()
        self.node.kill()
        self.node = standby
        self.has_failed_over = True
        self.each(History.write)
        standby.keld("link", "failover", "west")
        standby.compact_often()
        for history in self.running():
            history.paused.update(history.pipes())
