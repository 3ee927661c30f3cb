"""Publishes with Qpid Proton, an AMQP 1.0 client. Usage: publish.py URL ADDRESS"""

import sys
import uuid

from proton import Message
from proton.utils import BlockingConnection

ORDER = '<?xml version="1.0"?><string>Käse Чай</string>'
REQUEST = "0f8fad5b-d9cb-469f-a165-70867728950e"

connection = BlockingConnection(sys.argv[1], timeout=60, allow_insecure_mechs=True)
sender = connection.create_sender(sys.argv[2])
for message in [
    Message(body=ORDER),
    Message(body={"item": "Käse"}),
    Message(body="x" * 300, content_type="text/plain", properties={"msmq-label": "long", "msmq-app-specific": 7}),
    Message(body="Käse", content_type="text/plain; charset=utf-16le"),
    Message(body="Käse", properties={"msmq-body-type": 8}),
    Message(body=b"\x00\xff", inferred=False),
    Message(body=b"\x00\x53\x77", inferred=True, correlation_id=uuid.UUID(REQUEST)),
    Message(body="", correlation_id=f"{REQUEST}\\5".encode(), id=b"\xff\xfe"),
]:
    sender.send(message)
connection.close()
