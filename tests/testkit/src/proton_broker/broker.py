"""What all profiles share: the commands, the queues and topics, and the steps of a link's and a message's life."""

import itertools
import json
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import TextIO

from proton import Delivery, Message, uint

from .client import AmqpError, Client, FatalError, Link, LinkError
from .codec import DATA, DELIVERY_COUNT, HEADER, Sections
from .nodes import DEAD, Json, Queue, Stored, Topic

ANSWERS: dict[str, int | None] = {"release": Delivery.RELEASED, "modify": Delivery.MODIFIED, "silence": None}
JOURNAL_FIELDS = (
    *("id", "address", "subject", "group_id", "durable", "ttl", "creation_time", "expiry_time", "properties"),
    *("annotations", "correlation_id", "reply_to", "content_type", "priority"),
)


class Broker(ABC):
    # What SASL and the open frame announce. Proton announces half of its idle timeout.
    mechanisms: Sequence[str] = ("PLAIN",)
    container = ""
    properties: Mapping[str, str] = MappingProxyType({})
    capabilities: Sequence[str] = ()
    max_frame_size, channel_max, idle_timeout = 16384, 32767, 30

    # The mechanisms that succeed without credentials.
    anonymous_mechanisms: Sequence[str] = ()
    # The defaults of the keys max_size and max_deliveries. 0 is no limit.
    max_size = max_deliveries = 0
    closes_producers_of_deleted = True
    has_dead_letters = True

    def __init__(self, journal: TextIO) -> None:
        self.journal = journal
        self.clients: set[Client] = set()
        self.queues: dict[str, Queue] = {}
        self.topics: dict[str, Topic] = {}
        self.numbers = itertools.count(1)
        self.gives_credit = True
        self.clock = 0.0
        self.discarded = 0

    # Commands

    def obey(self, order: Json) -> None:
        self.gives_credit = order.get("credit", self.gives_credit)
        self.clock += order.get("advance", 0)
        if name := order.get("queue"):
            queue = self.declare_with_dead_letters(name)
            queue.habits = order
            for text in order.get("put", []):
                self.store(queue, bytes.fromhex(text))
        if name := order.get("topic"):
            topic = self.declare_topic(name)
            topic.habits = order
            for subscription in order.get("subscriptions", []):
                self.declare_subscription(topic, subscription)
        if name := order.get("delete"):
            self.delete(name)
        if condition := order.get("detach"):
            for link in self.links():
                link.close(AmqpError(condition))
        if condition := order.get("close"):
            for client in filter(Client.is_open, self.clients):
                client.close(FatalError(condition, info={"network-host": "localhost"}))

    def has_credit_for(self, link: Link) -> bool:
        # Management nodes are not blocked.
        return self.gives_credit or "$" in link.address

    def state(self) -> Json:
        addresses = {
            name: {"kind": kind, "messages": sum(queue.depth() for queue in queues)}
            for name, (kind, queues) in self.addresses().items()
        }
        queues = {
            name: {
                "kind": "subscription" if queue.is_subscription else "queue",
                "messages": queue.depth(),
                "unsettled": queue.unsettled,
            }
            for name, queue in self.queues.items()
        }
        counts = {"discarded": self.discarded, "lock_renewals": 0, "session_lock_renewals": 0, "expired_locks": 0}
        return {"addresses": addresses, "queues": queues, "locked_sessions": [], "tokens": [], **counts}

    def addresses(self) -> dict[str, tuple[str, list[Queue]]]:
        """Returns the kind and the queues of each address."""
        found = {name: ("queue", [queue]) for name, queue in self.queues.items() if not queue.is_subscription}
        for name, topic in self.topics.items():
            kind, queues = ("both", found[name][1]) if name in found else ("topic", [])
            found[name] = kind, queues + topic.subscriptions
        return found

    # Queues and topics

    def declare_queue(self, name: str) -> Queue:
        return self.queues.setdefault(name, Queue(name))

    def declare_with_dead_letters(self, name: str) -> Queue:
        if self.has_dead_letters:
            self.declare_queue(name + DEAD)
        return self.declare_queue(name)

    def declare_topic(self, name: str) -> Topic:
        return self.topics.setdefault(name, Topic(name))

    def declare_subscription(self, topic: Topic, name: str) -> Queue:
        queue = self.declare_with_dead_letters(name)
        if queue not in topic.subscriptions:
            topic.subscriptions.append(queue)
        return queue

    def subscribe(self, link: Link, topic: Topic, durable_name: str | None = None) -> None:
        """Gives a consumer its own subscription, which ends with the link unless it has a name."""
        name = durable_name or f"subscription-{next(self.numbers)}"
        if name not in self.queues:
            self.queues[name] = Queue(name)
            self.queues[name].is_subscription = True
            topic.subscriptions.append(self.queues[name])
        link.node, link.queue = topic, self.queues[name]
        link.is_temporary, link.is_durable_subscriber = not durable_name, bool(durable_name)

    def delete(self, name: str) -> None:
        queue, topic = self.queues.get(name), self.topics.pop(name, None)
        queues = [queue] if queue else []
        queues += [queue for queue in topic.subscriptions if queue.is_subscription] if topic else []
        for link in self.links():
            is_affected = link.node is topic or link.node in queues
            if is_affected and (link.is_consumer or self.closes_producers_of_deleted):
                link.close(AmqpError("amqp:resource-deleted"))
        for queue in queues:
            self.delete_queue(queue)

    def delete_queue(self, queue: Queue) -> None:
        self.queues.pop(queue.name, None)
        for topic in self.topics.values():
            if queue in topic.subscriptions:
                topic.subscriptions.remove(queue)

    # Connections and links

    def links(self) -> list[Link]:
        return [link for client in self.clients for link in client.links.values()]

    def pump(self) -> None:
        for client in self.clients:
            client.pump()

    def opened(self, client: Client) -> None:
        """Called for an open frame. May raise a FatalError."""

    def begun(self, client: Client) -> None:
        """Called for a begin frame. May raise a FatalError."""

    def attach(self, link: Link) -> None:
        if link.is_consumer:
            self.attach_consumer(link)
        else:
            self.attach_producer(link)
        right = "listen" if link.is_consumer else "send"
        if link.node.habits.get("rights", right) != right:
            self.detached(link)
            raise AmqpError("amqp:unauthorized-access")
        link.endpoint.max_message_size = link.node.habits.get("max_size", self.max_size)

    @abstractmethod
    def attach_producer(self, link: Link) -> None:
        """Sets the link's node, or raises an AmqpError."""

    @abstractmethod
    def attach_consumer(self, link: Link) -> None:
        """Sets the link's node and queue, or raises an AmqpError."""

    def detached(self, link: Link) -> None:
        self.return_unsettled(link, self.fails_unsettled(link))
        if link.queue and link.is_temporary:
            self.delete_queue(link.queue)

    def fails_unsettled(self, link: Link) -> bool:
        """Returns whether the deliveries that are unsettled when a link ends count as failed."""
        return True

    def return_unsettled(self, link: Link, has_failed: bool) -> None:
        if link.queue and not link.ignores_outcomes:
            for message in link.unsettled.values():
                self.put_back(link.queue, message, has_failed)
        link.unsettled.clear()

    # Messages from clients

    def receive(self, link: Link, raw: bytes) -> int | None:
        """Returns the outcome, or None for no answer. An AmqpError rejects the message."""
        habits = link.node.habits
        if len(raw) > habits.get("hidden_size", len(raw)):
            raise LinkError("amqp:link:message-size-exceeded")
        if answer := habits.get("answer"):
            if answer not in ANSWERS:
                raise AmqpError(answer)
            return ANSWERS[answer]
        message = Message()
        message.decode(raw)
        if not self.answer_request(link, message):
            sections = Sections(raw)
            queues = self.route(link, message, sections)
            if not message.group_id and any(queue.habits.get("sessions") for queue in queues):
                raise AmqpError("amqp:not-allowed")
            for queue in queues:
                self.store(queue, raw)
            self.discarded += not queues
            self.record(message, sections, queues)
        return int(Delivery.ACCEPTED)

    def answer_request(self, link: Link, request: Message) -> bool:
        """Answers the message and returns True, if the link leads to a service of the broker."""
        return False

    def route(self, link: Link, message: Message, sections: Sections) -> list[Queue]:
        """Returns the queues that get the message, or raises an AmqpError."""
        if isinstance(link.node, Topic):
            return link.node.subscriptions
        return [link.node] if isinstance(link.node, Queue) else []

    def store(self, queue: Queue, raw: bytes) -> None:
        queue.put(Stored(next(self.numbers), raw, self.clock))

    def reply(self, queue: Queue, message: Message) -> None:
        queue.put(Stored(next(self.numbers), message.encode(), self.clock))

    def record(self, message: Message, sections: Sections, queues: list[Queue]) -> None:
        """Writes a message to the journal, as the client sent it and Proton decodes it. Types have Python's names."""
        entry = {name: getattr(message, name) for name in JOURNAL_FIELDS}
        if entry["content_type"] == "None":  # Proton's value for none.
            entry["content_type"] = None
        entry["property_types"] = {name: type(value).__name__ for name, value in (message.properties or {}).items()}
        entry["body_type"], entry["body_is_data"] = type(message.body).__name__, DATA in sections.encoded
        entry["queues"] = [queue.name for queue in queues]
        self.journal.write(json.dumps(entry, default=repr) + "\n")

    # Messages to clients

    def deliver(self, link: Link, message: Stored) -> tuple[str, bytes]:
        """Returns the delivery tag and the bytes to send."""
        tag = str(next(self.numbers))
        if not message.failures:
            return tag, message.raw
        sections = Sections(message.raw)
        header = sections.fields(HEADER)
        header[DELIVERY_COUNT] = uint((header[DELIVERY_COUNT] or 0) + message.failures)
        sections.replace(HEADER, header)
        return tag, bytes(sections)

    def settle(self, link: Link, delivery: Delivery) -> None:
        message = link.unsettled.pop(delivery.tag, None)
        if not message or not link.queue:
            return
        if delivery.remote_state == Delivery.ACCEPTED or link.ignores_outcomes:
            link.queue.remove()
        elif delivery.remote_state == Delivery.RELEASED:
            self.put_back(link.queue, message, has_failed=False)
        else:
            self.decline(link, link.queue, message, delivery)
        if not delivery.settled:
            delivery.update(delivery.remote_state)

    @abstractmethod
    def decline(self, link: Link, queue: Queue, message: Stored, delivery: Delivery) -> None:
        """Handles the outcomes rejected and modified, and settlement without an outcome."""

    def put_back(self, queue: Queue, message: Stored, has_failed: bool) -> None:
        message.failures += has_failed
        limit = queue.habits.get("max_deliveries", self.max_deliveries)
        if 0 < limit <= message.failures and not queue.name.endswith(DEAD):
            self.give_up(queue, message)
        else:
            queue.put_back(message)

    def give_up(self, queue: Queue, message: Stored) -> None:
        """Called for a message that has reached max_deliveries."""
        self.dead_letter(queue, message.raw)

    def dead_letter(self, queue: Queue, raw: bytes) -> None:
        queue.remove()
        self.store(self.declare_queue(queue.name + DEAD), raw)
