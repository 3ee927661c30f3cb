"""Answers each order with a receipt, both as JSON. Needs pika."""

import json
import sys

import pika

if len(sys.argv) != 4:
    sys.exit("usage: consumer.py URI ORDERS_QUEUE RECEIPTS_QUEUE")
uri, orders, receipts = sys.argv[1:]
channel = pika.BlockingConnection(pika.URLParameters(uri)).channel()
channel.confirm_delivery()
for queue in (orders, receipts):
    # A route with `declare = true` may have created it with other arguments, which only a passive declaration accepts.
    try:
        with pika.BlockingConnection(pika.URLParameters(uri)) as probe:
            probe.channel().queue_declare(queue, passive=True)
    except pika.exceptions.ChannelClosedByBroker:
        channel.queue_declare(queue, durable=True)

for delivery, properties, body in channel.consume(orders):
    try:
        order = json.loads(body)
        # XML has a root element around the members, and all its values are strings.
        if properties.headers.get("msmq-body-form") == "xml":
            order = order["Order"]
        receipt = {"Receipt": {"OrderId": int(order["Id"]), "Text": f"Python thanks {order['Customer']}"}}
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        print(f"{properties.message_id} is not a valid order: {error!r}", file=sys.stderr)
        channel.basic_reject(delivery.delivery_tag, requeue=False)
        continue
    print(order, flush=True)
    answer = pika.BasicProperties(correlation_id=properties.message_id, delivery_mode=2)
    channel.basic_publish("", receipts, json.dumps(receipt), answer)
    channel.basic_ack(delivery.delivery_tag)
