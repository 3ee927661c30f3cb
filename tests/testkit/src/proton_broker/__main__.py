"""The listener, and the loop that reads commands."""

import asyncio
import json
import sys
from functools import partial

from . import sasl
from .activemq import ActiveMq
from .artemis import Artemis
from .broker import Broker
from .client import Client
from .generic import Generic
from .ibm_mq import IbmMq
from .service_bus import ServiceBus

PROFILES: dict[str, type[Broker]] = {
    "generic": Generic,
    "service-bus": ServiceBus,
    "artemis": Artemis,
    "activemq": ActiveMq,
    "ibm-mq": IbmMq,
}


async def serve(broker: Broker, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    client = Client(broker, writer)
    try:
        if mechanism := await sasl.log_in(reader, writer, broker.mechanisms, broker.anonymous_mechanisms):
            client.is_anonymous = mechanism in broker.anonymous_mechanisms
            broker.clients.add(client)
            while raw := await reader.read(1 << 16):
                client.feed(raw)
                broker.pump()
    except (ConnectionError, asyncio.IncompleteReadError):
        pass  # Tests cut connections.
    finally:
        broker.clients.discard(client)
        client.forget_all()
        writer.close()


async def tick(broker: Broker) -> None:
    while True:
        await asyncio.sleep(0.1)
        broker.pump()


async def main(port: int, broker: Broker) -> None:
    ticking, server = asyncio.create_task(tick(broker)), None
    while line := await asyncio.to_thread(sys.stdin.readline):
        order = json.loads(line)
        broker.obey(order)
        broker.pump()
        server = server or await asyncio.start_server(partial(serve, broker), "127.0.0.1", port)
        print(json.dumps(broker.state() if order.get("state") else None), flush=True)
    ticking.cancel()


with open("journal", "a", buffering=1) as journal:
    asyncio.run(main(int(sys.argv[1]), PROFILES[sys.argv[2]](journal)))
