"""Runs the functions of examples/transparent with the usual Python clients.

usage: clients.py CLIENT consume QUEUE COUNT PRIVATE_KEY TRUSTED_CERT...
       clients.py CLIENT publish QUEUE MACHINE_PUBLIC_KEY LABEL TEXT [SIGNING_KEY CERT [SID]]
"""

import asyncio
import json
import os
import sys
from itertools import islice
from pathlib import Path
from unittest.mock import Mock

import aio_pika
import consumer
import kombu
import pika
import publisher

URI = os.environ["RABBIT_URI"]
TIMEOUT = 60


def take_with_pika(queue, count):
    with pika.BlockingConnection(pika.URLParameters(URI)) as connection:
        deliveries = connection.channel().consume(queue, auto_ack=True, inactivity_timeout=TIMEOUT)
        return [(properties.headers, body) for _, properties, body in islice(deliveries, count)]


def take_with_aio_pika(queue, count):
    async def take():
        async with await aio_pika.connect(URI) as connection:
            channel = await connection.channel()
            source = await channel.get_queue(queue)
            return [await source.get(no_ack=True, timeout=TIMEOUT) for _ in range(count)]

    return [(message.headers, message.body) for message in asyncio.run(take())]


def take_with_kombu(queue, count):
    messages = []
    source = kombu.Queue(queue, no_declare=True)
    with kombu.Connection(URI) as connection, connection.Consumer([source], on_message=messages.append, no_ack=True):
        while len(messages) < count:
            connection.drain_events(timeout=TIMEOUT)
    return [(message.headers, message.body) for message in messages]


def consume(client, queue, count, key_file, *certificate_files):
    """Prints a line of JSON for each message, like Driver.cs."""
    key = consumer.parse_private_key(Path(key_file).read_bytes())
    spy = Mock(wraps=key, key_size=key.key_size)
    example = consumer.Consumer(
        spy, [consumer.parse_certificate(Path(path).read_bytes()) for path in certificate_files]
    )
    take = {"pika": take_with_pika, "aio-pika": take_with_aio_pika, "kombu": take_with_kombu}[client]
    for headers, body in take(queue, int(count)):
        spy.reset_mock()
        try:
            message = example.open(headers, body)
            answer = {"version": message.version, "label": message.label, "body": message.body.hex()}
        except consumer.Refused as refusal:
            answer = str(refusal)
        print(json.dumps({"answer": answer, "unwrapped": spy.decrypt.called}))


async def publish_with_aio_pika(queue, headers, body):
    async with await aio_pika.connect(URI) as connection:
        channel = await connection.channel()
        await channel.default_exchange.publish(aio_pika.Message(body, headers=headers, delivery_mode=2), queue)


def publish_with_kombu(queue, headers, body):
    with kombu.Connection(URI, transport_options={"confirm_publish": True}) as connection:
        connection.Producer().publish(body, queue, headers=headers, content_type="application/octet-stream")


def publish(client, queue, key_file, label, text, *signing):
    key = publisher.parse_public_key(Path(key_file).read_bytes())
    signer = publisher.load_signer(*signing) if signing else None
    if client == "aio-pika":
        asyncio.run(publish_with_aio_pika(queue, *publisher.seal(key, label, text.encode(), signer, binary=bytearray)))
    else:
        publish_with_kombu(queue, *publisher.seal(key, label, text.encode(), signer))


if __name__ == "__main__":
    client, command, *arguments = sys.argv[1:]
    {"consume": consume, "publish": publish}[command](client, *arguments)
