"""An AMQP 1.0 broker for tests, on Qpid Proton's engine. It exits when its standard input closes.

Each line of input is a command in JSON:

  queue: NAME    declares a queue or changes its behaviour, which the other keys set:
                   max_size     announces this max-message-size
                   hidden_size  closes the link on a larger message, without announcing the limit
                   answer       "release", "modify", "silence", or a condition to reject with
                   sessions     rejects messages without a group-id
                   rights       "send" or "listen", if not both
                   put          adds messages, each in hexadecimal
  delete: NAME   deletes a queue
  credit: BOOL   whether new links get credit
  detach: COND   closes all links with this condition
  close: COND    closes all connections with it

As in Service Bus, a rejected message moves to NAME/$DeadLetterQueue only with the condition com.microsoft:dead-letter.
"""

import asyncio
import heapq
import itertools
import json
import os
import struct
import sys
import time

from proton import (UNDESCRIBED, Array, Collector, Condition, Connection, Data, Delivery, Described, Endpoint, Event,
                    Message, Terminus, Transport, symbol, ubyte, uint, ulong)

CREDIT = 200
MOST_LINKS = 100
DEAD = "/$DeadLetterQueue"
SASL_HEADER = b"AMQP\3\1\0\0"
HEADER_SECTION, SASL_MECHANISMS, SASL_OUTCOME = 0x70, 0x40, 0x44

queues, clients, numbers = {}, set(), itertools.count()
journal = open("journal", "a", buffering=1)
gives_credit = True


def encode(descriptor, fields):
    data = Data()
    data.put_object(Described(ulong(descriptor), fields))
    return data.encode()


def decode(raw):
    """Returns the fields of the first described list, and the remaining bytes."""
    data = Data()
    size = data.decode(raw)
    data.rewind()
    data.next()
    return data.get_object().value, raw[size:]


def sasl_frame(descriptor, field):
    body = encode(descriptor, [field])
    return struct.pack(">IBBH", len(body) + 8, 2, 1, 0) + body


class Queue:
    def __init__(self):
        self.messages, self.habits = [], {}

    def put(self, raw):
        heapq.heappush(self.messages, (next(numbers), raw))

    def put_back(self, number, raw, failed):
        if failed:
            fields, rest = decode(raw)
            fields += [None] * 5
            raw = encode(HEADER_SECTION, fields[:4] + [uint((fields[4] or 0) + 1)]) + rest
        heapq.heappush(self.messages, (number, raw))

    def store(self, raw):
        """Stores the message and returns None, or returns the condition to reject it with."""
        message = Message()
        message.decode(raw)
        if self.habits.get("sessions") and not message.group_id:
            return "amqp:not-allowed"
        self.put(raw)
        names = "id address subject group_id durable ttl creation_time expiry_time properties".split()
        journal.write(json.dumps({name: getattr(message, name) for name in names}, default=repr) + "\n")
        return None


class Client:
    def __init__(self, writer):
        self.writer, self.links = writer, []
        self.connection, self.transport, self.events = Connection(), Transport(), Collector()
        self.transport.max_frame_size = 16384
        self.transport.idle_timeout = 30
        self.connection.collect(self.events)
        self.transport.bind(self.connection)

    def feed(self, raw):
        while raw and (room := self.transport.capacity()) > 0:
            self.transport.push(raw[:room])
            raw = raw[room:]
            while event := self.events.peek():
                self.handle(event)
                self.events.pop()

    def handle(self, event):
        if event.type in (Event.CONNECTION_REMOTE_OPEN, Event.SESSION_REMOTE_OPEN):
            event.context.open()
        elif event.type in (Event.CONNECTION_REMOTE_CLOSE, Event.SESSION_REMOTE_CLOSE):
            self.forget_all()
            event.context.close()
        elif event.type == Event.LINK_REMOTE_OPEN:
            self.attach(event.link)
        elif event.type == Event.LINK_REMOTE_CLOSE:
            self.detach(event.link)
        elif event.type == Event.DELIVERY and event.link in self.links:
            if event.link.is_receiver:
                self.receive(event.link)
            elif event.delivery.settled:
                self.settle(event.link, event.delivery)

    def attach(self, link):
        link.node = (link.remote_source if link.is_sender else link.remote_target).address
        link.queue, link.held = queues.get(link.node), {}
        right = "listen" if link.is_sender else "send"
        if not link.queue:
            self.refuse(link, "amqp:not-found")
        elif link.queue.habits.get("rights", right) != right:
            self.refuse(link, "amqp:unauthorized-access")
        elif len(self.links) == MOST_LINKS:
            self.refuse(link, "amqp:resource-limit-exceeded")
        else:
            link.source.copy(link.remote_source)
            link.target.copy(link.remote_target)
            link.max_message_size = link.queue.habits.get("max_size", 0)
            link.open()
            self.links.append(link)

    def refuse(self, link, condition):
        link.source.type = link.target.type = Terminus.UNSPECIFIED
        link.open()
        self.detach(link, condition)

    def detach(self, link, condition=None):
        if link in self.links:
            self.forget(link)
        if condition:
            link.condition = Condition(condition, "said by Proton")
        link.close()

    def forget(self, link):
        self.links.remove(link)
        for number, raw in link.held.values():
            link.queue.put_back(number, raw, True)

    def forget_all(self):
        for link in list(self.links):
            self.forget(link)

    def receive(self, link):
        while (delivery := link.current) and not delivery.partial:
            raw, habits = link.recv(delivery.pending), link.queue.habits
            link.advance()
            if len(raw) > habits.get("hidden_size", len(raw)):
                self.detach(link, "amqp:link:message-size-exceeded")
                return
            answer = habits.get("answer") or link.queue.store(raw)
            if answer == "silence":
                continue
            states = {None: Delivery.ACCEPTED, "release": Delivery.RELEASED, "modify": Delivery.MODIFIED}
            if answer not in states:
                delivery.local.condition = Condition(answer, "said by Proton")
            delivery.update(states.get(answer, Delivery.REJECTED))
            delivery.settle()

    def settle(self, link, delivery):
        number, raw = link.held.pop(delivery.tag)
        state, condition = delivery.remote_state, delivery.remote.condition
        if condition and condition.name == "com.microsoft:dead-letter":
            queues[link.node + DEAD].put(raw)
        elif state != Delivery.ACCEPTED:
            link.queue.put_back(number, raw, state != Delivery.RELEASED)
        delivery.settle()

    def pump(self):
        for link in self.links:
            if link.is_sender:
                while link.credit > 0 and link.queue.messages:
                    message = heapq.heappop(link.queue.messages)
                    link.held[link.delivery(str(next(numbers))).tag] = message
                    link.stream(message[1])
                    link.advance()
                link.drained()
            elif gives_credit and link.credit < CREDIT // 2:
                link.flow(CREDIT - link.credit)
        self.transport.tick(time.monotonic())
        while (size := self.transport.pending()) > 0:
            self.writer.write(self.transport.peek(size))
            self.transport.pop(size)


async def log_in(reader, writer):
    """Runs the server side of SASL PLAIN, which Debian's Proton lacks. Returns whether the login is valid."""
    await reader.readexactly(len(SASL_HEADER))
    writer.write(SASL_HEADER + sasl_frame(SASL_MECHANISMS, Array(UNDESCRIBED, Data.SYMBOL, symbol("PLAIN"))))
    size, _ = struct.unpack(">II", await reader.readexactly(8))
    fields, _ = decode(await reader.readexactly(size - 8))
    is_known = fields[:2] == ["PLAIN", b"\0guest\0guest"]
    writer.write(sasl_frame(SASL_OUTCOME, ubyte(not is_known)))
    return is_known


async def serve(reader, writer):
    client = Client(writer)
    try:
        if await log_in(reader, writer):
            clients.add(client)
            while raw := await reader.read(1 << 16):
                client.feed(raw)
                pump()
    except (ConnectionError, asyncio.IncompleteReadError):
        pass  # Tests cut connections.
    finally:
        clients.discard(client)
        client.forget_all()
        writer.close()


def pump():
    for client in clients:
        client.pump()


def obey(order):
    global gives_credit
    gives_credit = order.get("credit", gives_credit)
    if name := order.get("queue"):
        queues.setdefault(name + DEAD, Queue())
        queues.setdefault(name, Queue()).habits = order
        for text in order.get("put", []):
            queues[name].put(bytes.fromhex(text))
    deleted = queues.pop(order.get("delete"), None)
    for client in clients:
        for link in list(client.links):
            if "detach" in order or link.queue is deleted:
                client.detach(link, order.get("detach", "amqp:resource-deleted"))
        if "close" in order and client.connection.state & Endpoint.LOCAL_ACTIVE:
            place = {symbol("network-host"): "localhost"}
            client.connection.condition = Condition(order["close"], "said by Proton", place)
            client.connection.close()


async def tick():
    while True:
        await asyncio.sleep(0.1)
        pump()


async def main():
    ticking, server = asyncio.create_task(tick()), None
    while line := await asyncio.to_thread(sys.stdin.readline):
        obey(json.loads(line))
        pump()
        server = server or await asyncio.start_server(serve, "127.0.0.1", int(sys.argv[1]))
        os.write(sys.stdout.fileno(), b"done\n")
    ticking.cancel()


asyncio.run(main())
