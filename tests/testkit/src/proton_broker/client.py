"""A connection and its links. It drives Proton's engine, and leaves the decisions to the broker's profile."""

from __future__ import annotations

import time
from asyncio import StreamWriter
from typing import TYPE_CHECKING, Any

import proton
from proton import Array, Condition, Delivery, Endpoint, Event, Terminus, symbol

from .codec import symbols, value_of
from .nodes import Json, Node, Queue, Stored

if TYPE_CHECKING:
    from .broker import Broker

CREDIT = 200
OUTCOMES = (Delivery.ACCEPTED, Delivery.REJECTED, Delivery.RELEASED, Delivery.MODIFIED)


class AmqpError(Exception):
    """Refuses the connection, session, link or message that is being handled."""

    def __init__(self, name: str, description: str = "said by Proton", info: Json | None = None) -> None:
        super().__init__(name, description)
        self.condition = Condition(name, description, {symbol(key): value for key, value in (info or {}).items()})


class LinkError(AmqpError):
    """Closes the link, even if it is about a message."""


class FatalError(AmqpError):
    """Closes the connection."""


class Link:
    def __init__(self, client: Client, endpoint: proton.Link) -> None:
        self.client, self.endpoint = client, endpoint
        self.is_consumer: bool = endpoint.is_sender
        # The client's description of the broker's end, and the answer to it.
        self.requested = endpoint.remote_source if self.is_consumer else endpoint.remote_target
        self.terminus = endpoint.source if self.is_consumer else endpoint.target
        self.address: str = self.requested.address or ""
        self.is_presettled: bool = endpoint.remote_snd_settle_mode == proton.Link.SND_SETTLED
        # What the link is attached to, and the queue and session that a consumer reads.
        self.node = Node(self.address)
        self.queue: Queue | None = None
        self.session: str | None = None
        # The queue holds copies or replies, so outcomes have no effect.
        self.ignores_outcomes = False
        # The queue is deleted with the link: always, or only when the client closes the link.
        self.is_temporary = self.is_durable_subscriber = False
        # The attach has not been answered yet.
        self.is_waiting = False
        self.unsettled: dict[str, Stored] = {}

    def capabilities(self) -> list[str]:
        value = value_of(self.requested.capabilities)
        return list(value.elements) if isinstance(value, Array) else [value] if value else []

    def read(self, queue: Queue) -> None:
        self.node = self.queue = queue

    def browse_if_requested(self) -> None:
        if self.queue and self.requested.distribution_mode == Terminus.DIST_MODE_COPY:
            self.queue, self.ignores_outcomes = self.queue.snapshot(), True

    def open(self) -> None:
        self.is_waiting = False
        self.endpoint.open()

    def close(self, error: AmqpError | None = None) -> None:
        self.client.forget(self)
        if self.endpoint.state & Endpoint.LOCAL_UNINIT:
            self.endpoint.source.type = self.endpoint.target.type = Terminus.UNSPECIFIED
            self.endpoint.open()
        self.endpoint.condition = error and error.condition
        self.endpoint.close()


class Client:
    def __init__(self, broker: Broker, writer: StreamWriter) -> None:
        self.broker, self.writer = broker, writer
        self.links: dict[proton.Link, Link] = {}
        self.is_anonymous = self.has_ended = False
        self.sessions = 0
        self.connection, self.transport, self.events = proton.Connection(), proton.Transport(), proton.Collector()
        self.connection.container = broker.container
        self.connection.properties = {symbol(key): value for key, value in broker.properties.items()} or None
        self.connection.offered_capabilities = symbols(broker.capabilities) if broker.capabilities else None
        self.transport.max_frame_size = broker.max_frame_size
        self.transport.channel_max = broker.channel_max
        self.transport.idle_timeout = broker.idle_timeout
        self.connection.collect(self.events)
        self.transport.bind(self.connection)

    def is_open(self) -> bool:
        return bool(self.connection.state & Endpoint.LOCAL_ACTIVE)

    def namesakes(self) -> list[Client]:
        """Returns the other open connections with this container-id."""
        name = self.connection.remote_container
        others = (other for other in self.broker.clients if other is not self and other.is_open())
        return [other for other in others if other.connection.remote_container == name]

    def close(self, error: AmqpError | None = None) -> None:
        self.forget_all()
        self.connection.condition = error and error.condition
        self.connection.close()

    def forget(self, link: Link) -> None:
        if self.links.pop(link.endpoint, None):
            self.broker.detached(link)

    def forget_all(self) -> None:
        self.has_ended = True
        for link in list(self.links.values()):
            self.forget(link)

    def feed(self, raw: bytes) -> None:
        while raw and (room := self.transport.capacity()) > 0:
            self.transport.push(raw[:room])
            raw = raw[room:]
            while event := self.events.peek():
                try:
                    self.handle(event.type, event)
                except FatalError as error:
                    self.close(error)
                self.events.pop()

    def handle(self, kind: Any, event: Event) -> None:
        if kind == Event.DELIVERY:
            if link := self.links.get(event.link):
                self.transfer(link, event.delivery)
        elif kind == Event.CONNECTION_REMOTE_OPEN:
            self.connection.open()
            self.broker.opened(self)
        elif kind == Event.CONNECTION_REMOTE_CLOSE:
            self.close()
        elif kind == Event.SESSION_REMOTE_OPEN and self.is_open():
            self.sessions += 1
            self.broker.begun(self)
            event.session.open()
        elif kind == Event.SESSION_REMOTE_CLOSE:
            self.sessions -= 1
            for link in [link for link in self.links.values() if link.endpoint.session == event.session]:
                self.forget(link)
            event.session.close()
        elif kind == Event.LINK_REMOTE_OPEN and self.is_open():
            self.attach(Link(self, event.link))
        elif kind == Event.LINK_REMOTE_CLOSE and (link := self.links.get(event.link)):
            link.is_temporary |= link.is_durable_subscriber
            link.close()
        elif kind == Event.LINK_REMOTE_DETACH and (link := self.links.get(event.link)):
            self.forget(link)
            link.open()
            link.endpoint.detach()

    def attach(self, link: Link) -> None:
        endpoint = link.endpoint
        endpoint.source.copy(endpoint.remote_source)
        endpoint.target.copy(endpoint.remote_target)
        endpoint.snd_settle_mode = endpoint.remote_snd_settle_mode
        try:
            self.broker.attach(link)
        except FatalError:
            raise
        except AmqpError as error:
            link.close(error)
        else:
            self.links[endpoint] = link
            if not link.is_waiting:
                link.open()

    def transfer(self, link: Link, delivery: Delivery) -> None:
        try:
            if not link.is_consumer:
                self.receive(link)
            elif delivery.settled or delivery.remote_state in OUTCOMES:
                self.broker.settle(link, delivery)
                delivery.settle()
        except LinkError as error:
            link.close(error)

    def receive(self, link: Link) -> None:
        endpoint = link.endpoint
        while (delivery := endpoint.current) and not delivery.partial:
            raw = endpoint.recv(delivery.pending)
            endpoint.advance()
            try:
                outcome = self.broker.receive(link, raw)
            except LinkError:
                raise
            except AmqpError as error:
                outcome, delivery.local.condition = Delivery.REJECTED, error.condition
            if outcome:
                delivery.update(outcome)
                delivery.settle()

    def send(self, link: Link, queue: Queue) -> None:
        endpoint = link.endpoint
        while link.session in queue.waiting and endpoint.credit > 0:
            message = queue.take(link.session)
            tag, raw = self.broker.deliver(link, message)
            delivery = endpoint.delivery(tag)
            endpoint.stream(raw)
            endpoint.advance()
            if link.is_presettled:
                queue.remove()
                delivery.settle()
            else:
                link.unsettled[tag] = message
        endpoint.drained()

    def pump(self) -> None:
        for link in self.links.values():
            if link.queue and not link.is_waiting:
                self.send(link, link.queue)
            elif not link.is_consumer and self.broker.has_credit_for(link) and link.endpoint.credit < CREDIT // 2:
                link.endpoint.flow(CREDIT - link.endpoint.credit)
        self.transport.tick(time.monotonic())
        while (size := self.transport.pending()) > 0:
            self.writer.write(self.transport.peek(size))
            self.transport.pop(size)
