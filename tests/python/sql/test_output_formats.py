"""Views that write Avro and Protobuf, read by Confluent's deserializers and by SQL."""

import base64
import datetime
import decimal
import os
import unittest

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
    timestamp_pb2,
)
from support import Server, consume, create, error, eventually, output, rows, topics

registry = SchemaRegistryClient({"url": os.environ["REGISTRY"]})
QUERY = "select n, ok, price::double as price, price::decimal(9, 2) total, at, at::date as day, tags, place, note from tickets"


def protobuf_message(subject):
    """The class of the subject's message, from the descriptor that the registry serves."""
    schema = registry.get_latest_version(subject, fmt="serialized").schema.schema_str
    file = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(schema))
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{file.package}.Row"))


class OutputFormats(unittest.TestCase):
    def test_views_write_avro_and_protobuf_with_a_registered_schema(self):
        self.addCleanup(Server().close)
        nested = {"tags": ["a", "b"], "place": {"row": 0}, "note": None}
        create("tickets", [{"n": -3, "ok": False, "price": -1.29, "at": "2026-01-02T03:04:05.5Z"} | nested])
        for name in ["avro", "protobuf"]:
            output(f"create stream as_{name} with (format = '{name}') as {QUERY}")
        # Another view reads the values too, and its row before any input has the schema as well.
        output("create materialized view summed with (format = 'avro') as select sum(total) total from as_protobuf")
        for name in ["avro", "protobuf"]:
            self.assertEqual(rows(f"wait for as_{name}; select * from as_{name}"), rows(QUERY), name)
        self.assertEqual(rows("wait for summed; select * from summed"), [(-1.29,)])

        def avro(topic):
            (record,) = consume(topic, 1)
            return AvroDeserializer(registry)(record.value(), SerializationContext(topic, MessageField.VALUE))

        at = datetime.datetime(2026, 1, 2, 3, 4, 5, 500_000, datetime.UTC)
        common = {"ok": False, "price": -1.29, "tags": ["a", "b"]}
        typed = {"n": -3, "total": decimal.Decimal("-1.29"), "at": at, "day": at.date()}
        self.assertEqual(avro("as_avro"), common | nested | typed)
        self.assertEqual(avro("summed"), {"total": None})

        (record,) = consume("as_protobuf", 1)
        message = protobuf_message("as_protobuf-value").FromString(record.value()[6:])
        texts = {"n": "-3", "total": "-1.29", "at": "2026-01-02T03:04:05.500Z", "day": "2026-01-02"}
        self.assertEqual(json_format.MessageToDict(message), common | texts | {"place": {"row": "0"}})

        output("drop stream as_avro")
        for statement, cause in [
            ("no with (format = 'xml') as select n", "format must be"),
            ("no with (format = 'avro') as select n + 1", "not a valid field name"),
            ("as_avro with (format = 'avro') as select ok as n", "cannot register the schema"),
        ]:
            self.assertIn(cause, error(f"create stream {statement} from tickets"))
        eventually("the topic of the refused stream to be deleted", lambda: "as_avro" not in topics())
