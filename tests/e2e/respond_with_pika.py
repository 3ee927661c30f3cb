"""Answers requests with pika, as any responder does: to reply-to, with the request's message-id as correlation-id."""

import sys

import pika

# Timeout in seconds, generous enough for a busy machine.
PATIENCE = 120
uri, queue, count = sys.argv[1], sys.argv[2], int(sys.argv[3])
parameters = pika.URLParameters(uri)
parameters.socket_timeout = parameters.stack_timeout = PATIENCE
connection = pika.BlockingConnection(parameters)
channel = connection.channel()
channel.basic_qos(prefetch_count=100)
answered = set()
for method, properties, body in channel.consume(queue, inactivity_timeout=PATIENCE):
    if method is None:
        sys.exit(f"only {len(answered)} of {count} requests arrived")
    channel.basic_publish(
        "", properties.reply_to, b"answer to " + body,
        pika.BasicProperties(
            correlation_id=properties.message_id, message_id="answer-" + properties.message_id, delivery_mode=2))
    channel.basic_ack(method.delivery_tag)
    answered.add(properties.message_id)
    if len(answered) == count:
        break
channel.cancel()
connection.close()
