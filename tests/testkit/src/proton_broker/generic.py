"""A broker that does not identify itself, creates nothing, and changes nothing in a message but its delivery-count."""

from proton import Delivery

from .broker import Broker
from .client import AmqpError, Link
from .nodes import Queue, Stored

MOST_LINKS = 100


class Generic(Broker):
    def attach(self, link: Link) -> None:
        super().attach(link)
        if len(link.client.links) == MOST_LINKS:
            self.detached(link)
            raise AmqpError("amqp:resource-limit-exceeded")

    def attach_producer(self, link: Link) -> None:
        node = self.queues.get(link.address) or self.topics.get(link.address)
        if not node:
            raise AmqpError("amqp:not-found")
        link.node = node

    def attach_consumer(self, link: Link) -> None:
        if queue := self.queues.get(link.address):
            link.read(queue)
        elif topic := self.topics.get(link.address):
            self.subscribe(link, topic)
        else:
            raise AmqpError("amqp:not-found")

    def decline(self, link: Link, queue: Queue, message: Stored, delivery: Delivery) -> None:
        # As in Service Bus, only this condition makes a dead letter.
        condition = delivery.remote.condition
        if condition and condition.name == "com.microsoft:dead-letter":
            self.dead_letter(queue, message.raw)
        else:
            self.put_back(queue, message, has_failed=True)
