"""Serializers of confluent-kafka with a schema registry: values to bytes and back (tests/README.md)."""

import base64

from common import serve, tohex, unhex

from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.confluent import meta_pb2
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.schema_registry.rule_registry import RuleRegistry
from confluent_kafka.schema_registry.serde import FieldRuleExecutor
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.json_format import MessageToDict, ParseDict
from google.protobuf.message_factory import GetMessageClass


def order_class():
    """What protoc makes of: package shop; message Order { int64 id = 1; string note = 2; }"""
    file = FileDescriptorProto(name="order.proto", package="shop", syntax="proto3")
    message = file.message_type.add(name="Order")
    types = [("id", FieldDescriptorProto.TYPE_INT64), ("note", FieldDescriptorProto.TYPE_STRING)]
    for number, (name, type) in enumerate(types, 1):
        label = FieldDescriptorProto.LABEL_OPTIONAL
        message.field.add(name=name, number=number, type=type, label=label)
    pool = DescriptorPool()
    pool.Add(file)
    return GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


Order = order_class()


def member_class(descriptors):
    """The class of club.Member, from the base64 descriptors of its import and its own file."""
    pool = DescriptorPool()
    for file in [*meta_pb2.DESCRIPTOR.dependencies, meta_pb2.DESCRIPTOR]:
        pool.AddSerializedFile(file.serialized_pb)
    for name, descriptor in zip(["address.proto", "member.proto"], descriptors):
        file = FileDescriptorProto.FromString(base64.b64decode(descriptor))
        file.name = name
        pool.Add(file)
    return GetMessageClass(pool.FindMessageTypeByName("club.Member"))


class Mask(FieldRuleExecutor):
    """Executes rules of the type MASK: replaces each tagged field with asterisks."""

    def type(self):
        return "MASK"

    def new_transform(self, ctx):
        return lambda ctx, field, value: "***"


RuleRegistry.register_rule_executor(Mask())


class Driver:
    def connect(self, registry):
        self.registry = registry
        self.client = SchemaRegistryClient({"url": registry})

    def _context(self, topic):
        return SerializationContext(topic, MessageField.VALUE)

    def write(self, topic, format, schema, value):
        if format == "avro":
            serializer = AvroSerializer(self.client, schema)
        elif format == "json":
            serializer = JSONSerializer(schema, self.client)
        else:
            # Its schema is that of the class: the client sends a descriptor.
            serializer = ProtobufSerializer(Order, self.client, {"use.deprecated.format": False})
            value = ParseDict(value, Order())
        return tohex(serializer(value, self._context(topic)))

    def read(self, topic, format, bytes):
        if format == "avro":
            deserializer = AvroDeserializer(self.client)
        elif format == "json":
            deserializer = JSONDeserializer(None, schema_registry_client=self.client)
        else:
            settings = {"use.deprecated.format": False}
            deserializer = ProtobufDeserializer(Order, settings, self.client)
        value = deserializer(unhex(bytes), self._context(topic))
        return MessageToDict(value) if format == "protobuf" else value

    def confluent_write(self, topic, format, descriptors, register, value):
        client = SchemaRegistryClient({"url": self.registry})
        conf = {"auto.register.schemas": register, "use.latest.version": not register}
        if format == "avro":
            serializer = AvroSerializer(client, None, conf=conf)
        elif format == "json":
            serializer = JSONSerializer(None, client, conf=conf)
        else:
            member = member_class(descriptors)
            serializer = ProtobufSerializer(member, client, conf)
            value = ParseDict(value, member())
        return tohex(serializer(value, self._context(topic)))

    def confluent_read(self, topic, format, descriptors, bytes):
        if format != "protobuf":
            return self.read(topic, format, bytes)
        deserializer = ProtobufDeserializer(member_class(descriptors), {}, self.client)
        return MessageToDict(deserializer(unhex(bytes), self._context(topic)))

    def by_header(self, topic, schema, value):
        """Writes with the schema's guid in a header, and reads as somebody who has not seen it yet."""
        headers = []
        context = SerializationContext(topic, MessageField.VALUE, headers)
        settings = {"schema.id.serializer": header_schema_id_serializer}
        bytes = AvroSerializer(self.client, schema, conf=settings)(value, context)
        reader = AvroDeserializer(SchemaRegistryClient({"url": self.registry}))
        headers = [[name, tohex(data)] for name, data in headers]
        return {"headers": headers, "value": reader(bytes, context)}


serve(Driver())
