"""Calls a pipe by gRPC, many at once, packed, long and wrong, and says what each kind has come to.

Arguments: an address, the same by TLS, the authority's certificate, and the token that the pipe wants.
"""

import json
import sys

import grpc
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
from opentelemetry.proto.collector.logs.v1.logs_service_pb2_grpc import LogsServiceStub

plain, safe, authority, token = sys.argv[1:]
metadata = [("authorization", f"Bearer {token}")]


def request(number, length=10):
    """One event, which says who has ordered."""
    request = ExportLogsServiceRequest()
    record = request.resource_logs.add().scope_logs.add().log_records.add()
    record.severity_number = 17
    record.body.string_value = "x" * length
    for name, value in [("n", number), ("customer", number % 3)]:
        attribute = record.attributes.add(key=name)
        attribute.value.int_value = value
    return request


def code(call):
    """What a call has come to, in a word."""
    try:
        call()
        return "OK"
    except grpc.RpcError as error:
        return error.code().name


told = {}
with grpc.insecure_channel(plain) as channel:
    logs = LogsServiceStub(channel)
    # More than the server takes at once, every other one packed.
    packing = [grpc.Compression.Gzip, grpc.Compression.NoCompression]
    calls = [
        logs.Export.future(request(n), metadata=metadata, compression=packing[n % 2], timeout=60)
        for n in range(60)
    ]
    told["many"] = sorted({code(call.result) for call in calls})
    told["long"] = code(lambda: logs.Export(request(60, 900_000), metadata=metadata))
    batch = request(0)
    records = batch.resource_logs[0].scope_logs[0].log_records
    records[0].ClearField("attributes")
    records[0].attributes.add(key="customer").value.int_value = 0
    records[0].attributes.add(key="in_batch").value.bool_value = True
    records[0].body.string_value = "x" * 2400
    records.extend([records[0]] * 8191)
    told["a Collector's batch"] = code(lambda: logs.Export(batch, metadata=metadata))
    told["too long"] = code(lambda: logs.Export(request(0, 21 << 20), metadata=metadata))
    bomb = lambda: logs.Export(request(0, 50_000_000), metadata=metadata, compression=packing[0])
    told["too long unpacked"] = code(bomb)
    told["without a token"] = code(lambda: logs.Export(request(0)))
    path = "/opentelemetry.proto.collector.logs.v1.LogsService/Export"
    told["nonsense"] = code(lambda: channel.unary_unary(path)(b"\xff", metadata=metadata))
    path = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
    told["traces"] = code(lambda: channel.unary_unary(path)(b"", metadata=metadata))
with open(authority, "rb") as file:
    credentials = grpc.ssl_channel_credentials(file.read())
with grpc.secure_channel(safe, credentials) as channel:
    told["by TLS"] = code(lambda: LogsServiceStub(channel).Export(request(61), metadata=metadata))
print(json.dumps(told))
