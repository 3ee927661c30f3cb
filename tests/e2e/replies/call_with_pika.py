"""An RPC client as in RabbitMQ's tutorial. Sends a request for each correlation id, and prints each reply as JSON."""

import json
import sys

import pika

TIMEOUT = 120
DIRECT = "amq.rabbitmq.reply-to"

uri, service, kind, *ids = sys.argv[1:]
parameters = pika.URLParameters(uri)
parameters.socket_timeout = parameters.stack_timeout = TIMEOUT
connection = pika.BlockingConnection(parameters)
channel = connection.channel()
reply_to = DIRECT if kind == "direct" else channel.queue_declare("", exclusive=True).method.queue
replies = []


def on_reply(_channel, _method, properties, body):
    replies.append({"correlation_id": properties.correlation_id, "body": body.decode()})
    if len(replies) == len(ids):
        channel.stop_consuming()


channel.basic_consume(reply_to, on_reply, auto_ack=True)
for correlation_id in ids:
    properties = pika.BasicProperties(reply_to=reply_to, correlation_id=correlation_id, delivery_mode=2)
    channel.basic_publish("", service, f"{kind} {correlation_id}", properties)
connection.call_later(TIMEOUT, channel.stop_consuming)
channel.start_consuming()
connection.close()
print(json.dumps(replies))
