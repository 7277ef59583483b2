"""A collector that reads OTLP over HTTP by OpenTelemetry's own definitions (tests/README.md).

Says its port, then each message as a line of JSON. It refuses as many requests as its argument says before it
takes the first.
"""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

from google.protobuf.json_format import MessageToDict
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2 as metrics
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as traces

KINDS = {
    "/v1/metrics": (metrics.ExportMetricsServiceRequest, metrics.ExportMetricsServiceResponse),
    "/v1/traces": (traces.ExportTraceServiceRequest, traces.ExportTraceServiceResponse),
}


class Collector(BaseHTTPRequestHandler):
    refused = 0

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if Collector.refused < int(sys.argv[1]):
            Collector.refused += 1
            self.send_error(503)
            return
        request, response = KINDS[self.path]
        message = request()
        message.ParseFromString(body)
        line = {
            "path": self.path,
            "key": self.headers["api-key"],
            "type": self.headers["Content-Type"],
            "message": MessageToDict(message),
        }
        print(json.dumps(line), flush=True)
        answer = response().SerializeToString()
        self.send_response(200)
        self.send_header("Content-Type", "application/x-protobuf")
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *_):
        pass


server = HTTPServer(("127.0.0.1", 0), Collector)
print(server.server_port, flush=True)
server.serve_forever()
