"""Tells numbered events by OpenTelemetry's SDK and gRPC until its input ends; then how many they were."""

import sys
import threading
import time

from opentelemetry.exporter.otlp.proto.grpc.log_exporter import OTLPLogExporter
from opentelemetry.logs import SeverityNumber
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor

over = threading.Event()
threading.Thread(target=lambda: (sys.stdin.read(), over.set()), daemon=True).start()
provider = LoggerProvider()
exporter = OTLPLogExporter(sys.argv[1], timeout=60)
# Nothing is left out while nobody answers.
queue = {"schedule_delay_millis": 50, "max_queue_size": 1_000_000}
provider.add_log_record_processor(BatchLogRecordProcessor(exporter, **queue))
logger = provider.get_logger("load")
number = 0
while not over.is_set():
    logger.emit(severity_number=SeverityNumber.ERROR, body="m", attributes={"n": number})
    number += 1
    time.sleep(0.005)
# Waits for what is tried again, which a shutdown would give up.
provider.force_flush()
provider.shutdown()
print(number)
