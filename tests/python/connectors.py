"""Manages pipes as connectors, by a client of Kafka Connect that knows nothing of them."""

import sys
import time

from kafka_connect_api.errors import ConnectGenericException
from kafka_connect_api.kafka_connect_api import Api, Cluster


def until(what, look):
    """Waits for something to be so, for a minute."""
    end = time.monotonic() + 60
    while not look():
        assert time.monotonic() < end, what
        time.sleep(0.05)


api = Api(url=sys.argv[1])
cluster = Cluster(api)
assert cluster.kafka_cluster, "a cluster"
plugins = {plugin["class"]: plugin["type"] for plugin in api.get("/connector-plugins")}
assert plugins["GenerateSource"] == "source" and plugins["TableSink"] == "sink", plugins

config = {"connector.class": "GenerateSource", "source.rate": "50", "to": "made"}
wrong = {**config, "source.rate": "many"}
checked = api.put("/connector-plugins/GenerateSource/config/validate", json=wrong)
errors = {it["value"]["name"]: it["value"]["errors"] for it in checked["configs"]}
assert checked["error_count"] == 1 and "many" in errors["source.rate"][0], checked

made = api.post("/connectors", json={"name": "numbers", "config": config})
assert made["name"] == "numbers" and made["type"] == "source", made
numbers = cluster.connectors["numbers"]
until("it runs", lambda: numbers.state == "RUNNING" and len(numbers.tasks) == 1)
assert numbers.tasks[0].is_running()
numbers.pause()
until("it is paused", lambda: numbers.state == "PAUSED")
numbers.resume()
until("it goes on", lambda: numbers.state == "RUNNING")
numbers.restart()
until("it runs again", lambda: numbers.state == "RUNNING")
numbers.config = {**numbers.config, "source.rate": "70"}
assert numbers.config["source.rate"] == "70", numbers.config
shown = api.get("/connectors?expand=status&expand=info")["numbers"]
assert shown["info"]["config"]["to"] == "made" and shown["status"]["name"] == "numbers", shown
for refused, code in [({"name": "numbers", "config": config}, 409), ({"name": "x", "config": wrong}, 400)]:
    try:
        api.post("/connectors", json=refused)
        raise AssertionError(refused)
    except ConnectGenericException as error:
        assert error.code == code, error
numbers.delete()
assert not cluster.connectors
print("managed")
