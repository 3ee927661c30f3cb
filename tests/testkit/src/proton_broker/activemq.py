"""ActiveMQ Classic 5.17. The sources are classes of apache/activemq, module activemq-amqp.

"Seen" means on a build of 5.17.2.
"""

from types import MappingProxyType
from typing import TextIO

from proton import Delivery, Terminus, symbol

from .broker import Broker
from .client import AmqpError, Client, FatalError, Link
from .codec import DURABLE, HEADER, Sections
from .nodes import Json, Queue, Stored, Topic

QUEUE_PREFIX, TOPIC_PREFIX = "queue://", "topic://"


class ActiveMq(Broker):
    # AmqpAuthenticator, AmqpConnection.getConnetionProperties and getConnectionCapabilitiesOffered, AmqpWireFormat.
    mechanisms = ("PLAIN", "ANONYMOUS")
    container = "localhost"
    properties = MappingProxyType(
        {
            "product": "ActiveMQ",
            "version": "5.17.2",
            "platform": "Java/17",
            "queue-prefix": QUEUE_PREFIX,
            "topic-prefix": TOPIC_PREFIX,
        }
    )
    capabilities = ("ANONYMOUS-RELAY", "DELAYED_DELIVERY")
    max_frame_size = 128 * 1024

    def __init__(self, journal: TextIO) -> None:
        super().__init__(journal)
        self.auto_create = True

    def obey(self, order: Json) -> None:
        self.auto_create = order.get("auto_create", self.auto_create)
        super().obey(order)

    def opened(self, client: Client) -> None:
        # AmqpConnection.processConnectionOpen: the container-id is the JMS client id, which must be unique.
        if client.connection.remote_container and client.namesakes():
            info = {"invalid-field": symbol("container-id")}
            raise FatalError("amqp:invalid-field", "the client is already connected", info)

    def destination(self, address: str) -> Queue | Topic:
        # AmqpSupport.createDestination: the prefix decides, the default is a queue, and capabilities are ignored.
        if not address:
            raise AmqpError("amqp:invalid-field", "address not set")
        # Seen: the condition for a temporary queue that was deleted.
        if address.startswith("temp-queue://") and address not in self.queues:
            raise AmqpError("amqp:internal-error", address)
        is_topic = address.startswith(TOPIC_PREFIX)
        name = address.removeprefix(TOPIC_PREFIX if is_topic else QUEUE_PREFIX)
        # Seen: a missing destination is created, unless the user lacks the right "admin".
        if not self.auto_create and name not in (self.topics if is_topic else self.queues):
            raise AmqpError("amqp:unauthorized-access", f"User guest is not authorized to create: {address}")
        return self.declare_topic(name) if is_topic else self.declare_queue(name)

    def attach_producer(self, link: Link) -> None:
        link.node = self.destination(link.address)

    def attach_consumer(self, link: Link) -> None:
        # AmqpSession.createSender. It answers with the client's source, so a topic has no distribution-mode.
        if link.requested.dynamic:
            link.terminus.address = f"temp-queue://ID:{next(self.numbers)}"
            link.read(self.declare_queue(link.terminus.address))
            link.is_temporary = True
        elif isinstance(node := self.destination(link.address), Queue):
            link.read(node)
            link.browse_if_requested()
        elif link.requested.durability == Terminus.NONDURABLE:
            self.subscribe(link, node)
        else:
            # AmqpSender.close removes a durable subscription; AmqpSender.detach keeps it.
            self.subscribe(link, node, f"{link.client.connection.remote_container}:{link.endpoint.name}")

    def fails_unsettled(self, link: Link) -> bool:
        # Seen: only the end of the connection raises delivery-count. Seen but not imitated: AmqpSender.settle keeps a
        # released message for the same link, until that closes.
        return link.client.has_ended

    def decline(self, link: Link, queue: Queue, message: Stored, delivery: Delivery) -> None:
        # AmqpSender.delivery: rejected and undeliverable-here poison a message. Redeliveries have no limit.
        if delivery.remote_state != Delivery.REJECTED and not delivery.remote.undeliverable:
            self.put_back(queue, message, delivery.remote.failed)
        elif Sections(message.raw).fields(HEADER)[DURABLE]:
            self.dead_letter(queue, message.raw)
        else:
            # AbstractDeadLetterStrategy (module activemq-broker): processNonPersistent is off.
            queue.remove()
