"""ActiveMQ Artemis 2.44 with its default address settings. The sources are classes of apache/activemq-artemis.

"Seen" means on a build of 2.44.0. An address has one or both routing types. Queue names are unique in the broker.
"""

import json
import uuid
from types import MappingProxyType
from typing import TextIO

from proton import Delivery, Message, Terminus

from .broker import Broker
from .client import AmqpError, Link
from .codec import Sections
from .nodes import Json, Queue, Stored, Topic

ANYCAST, MULTICAST = "ANYCAST", "MULTICAST"
ROUTING_TYPES = {"queue": ANYCAST, "temporary-queue": ANYCAST, "topic": MULTICAST, "temporary-topic": MULTICAST}
MANAGEMENT = "activemq.management"


def split(address: str) -> tuple[str, str]:
    """Returns the address and the queue of ADDRESS::QUEUE. The queue is empty for a plain address."""
    name, _, queue = address.partition("::")
    return name, queue


class Artemis(Broker):
    # AMQPConnectionContext, ExtCapability, AmqpSupport.MAX_FRAME_SIZE_DEFAULT.
    mechanisms = ("PLAIN", "ANONYMOUS")
    container = str(uuid.uuid4())
    properties = MappingProxyType({"product": "apache-activemq-artemis", "version": "2.44.0"})
    capabilities = ("sole-connection-for-container", "DELAYED_DELIVERY", "SHARED-SUBS", "ANONYMOUS-RELAY")
    max_frame_size, idle_timeout = 128 * 1024, 60
    # AddressSettings.DEFAULT_MAX_DELIVERY_ATTEMPTS.
    max_deliveries = 10
    # Seen: the link stays open, and `route` decides about each later message.
    closes_producers_of_deleted = False

    def __init__(self, journal: TextIO) -> None:
        super().__init__(journal)
        self.auto_create = self.may_manage = True
        # The addresses with the type ANYCAST, and their anycast queues. Those with MULTICAST are the topics.
        self.anycast: dict[str, list[Queue]] = {}
        self.producer_types: dict[Link, str | None] = {}
        self.undeliverable: dict[Link, list[Stored]] = {}

    def obey(self, order: Json) -> None:
        self.auto_create = order.get("auto_create", self.auto_create)
        self.may_manage = order.get("manage", self.may_manage)
        super().obey(order)

    # Addresses and queues

    def addresses(self) -> dict[str, tuple[str, list[Queue]]]:
        kinds = {(ANYCAST,): "queue", (MULTICAST,): "topic", (MULTICAST, ANYCAST): "both"}
        return {name: (kinds[self.routing_types(name)], self.bindings(name)) for name in [*self.anycast, *self.topics]}

    def routing_types(self, address: str) -> tuple[str, ...]:
        return (MULTICAST,) * (address in self.topics) + (ANYCAST,) * (address in self.anycast)

    def bindings(self, address: str) -> list[Queue]:
        topic = self.topics.get(address)
        return self.anycast.get(address, []) + (topic.subscriptions if topic else [])

    def add_routing_type(self, address: str, routing_type: str) -> list[Queue]:
        """Creates or updates an address, and returns its queues of that type."""
        if routing_type == ANYCAST:
            return self.anycast.setdefault(address, [])
        return self.declare_topic(address).subscriptions

    def create_queue(self, address: str, name: str, routing_type: str) -> Queue:
        queue = self.queues[name] = Queue(name)
        queue.is_subscription = routing_type == MULTICAST
        self.add_routing_type(address, routing_type).append(queue)
        return queue

    def declare_queue(self, name: str) -> Queue:
        address, queue = split(name)
        return self.queues.get(queue or name) or self.create_queue(address, queue or name, ANYCAST)

    def declare_with_dead_letters(self, name: str) -> Queue:
        return super().declare_with_dead_letters(self.declare_queue(name).name)

    def declare_subscription(self, topic: Topic, name: str) -> Queue:
        if name not in self.queues:
            self.create_queue(topic.name, name, MULTICAST)
        return self.declare_with_dead_letters(name)

    def delete(self, name: str) -> None:
        for queue in self.anycast.pop(name, []):
            super().delete(queue.name)
        super().delete(split(name)[1] or name)

    def delete_queue(self, queue: Queue) -> None:
        super().delete_queue(queue)
        for queues in self.anycast.values():
            if queue in queues:
                queues.remove(queue)

    def matching_queue(self, address: str) -> Queue | None:
        # SimpleAddressManager.getMatchingQueue: the queue of the address's name, or else any, of whatever type.
        queues = self.bindings(address)
        return self.queues[address] if self.queues.get(address) in queues else next(iter(queues), None)

    def check_auto_create(self, target: str, routing_type: str | None) -> bool:
        """ServerSessionImpl.checkAutoCreate. Returns whether the target exists now."""
        address, name = split(target)
        if address == MANAGEMENT or not routing_type:
            return True
        if routing_type not in self.routing_types(address):
            if not self.auto_create:
                return False
            self.add_routing_type(address, routing_type)
        if routing_type == MULTICAST and not name:
            return True
        if queue := self.queues.get(name or address):
            return bool(name) or not queue.is_subscription
        # A multicast queue matches too. Then no anycast queue is created, and anycast messages are discarded.
        if not name and self.matching_queue(address):
            return True
        if self.auto_create:
            self.create_queue(address, name or address, routing_type)
        return self.auto_create

    # Producers

    def attach_producer(self, link: Link) -> None:
        # ProtonServerReceiverContext.initialize: the capability, or else the address's only type, or else MULTICAST
        # for a missing address.
        if not link.address:
            raise AmqpError("amqp:not-implemented", "the profile has no anonymous relay")
        address, name = split(link.address)
        types = self.routing_types(address) or (MULTICAST,)
        explicit = next((ROUTING_TYPES[name] for name in link.capabilities() if name in ROUTING_TYPES), None)
        routing_type = explicit or (types[0] if len(types) == 1 else None)
        if not self.check_auto_create(link.address, routing_type):
            raise AmqpError("amqp:not-found", f"AMQ119002: target address {link.address} does not exist")
        self.producer_types[link] = routing_type
        queue = self.queues.get(name) if name else next(iter(self.anycast.get(address, [])), None)
        topic = None if name else self.topics.get(address)
        link.node = ((topic or queue) if routing_type == MULTICAST else (queue or topic)) or link.node

    def route(self, link: Link, message: Message, sections: Sections) -> list[Queue]:
        # AMQPSessionCallback.serverSend checks again, and ProtonAbstractReceiver.createRejected names the condition.
        routing_type = self.producer_types[link]
        if not self.check_auto_create(link.address, routing_type):
            raise AmqpError("failed", f"AMQ119002: target address {link.address} does not exist")
        # BindingsImpl.route, LocalQueueBinding.route. A message that matches no queue is accepted all the same.
        address, name = split(link.address)
        anycast = self.anycast.get(address, []) if routing_type != MULTICAST else []
        multicast = self.topics[address].subscriptions if routing_type != ANYCAST and address in self.topics else []
        # Seen: the type must match even when the target names the queue.
        return [queue for queue in anycast + multicast if queue.name == name] if name else anycast[:1] + multicast

    # Consumers

    def attach_consumer(self, link: Link) -> None:
        # DefaultSenderController.init. It answers with the client's source, so a topic has no distribution-mode.
        if link.requested.dynamic:
            link.terminus.address = str(uuid.uuid4())
            link.read(self.declare_queue(link.terminus.address))
            link.is_temporary = True
            return
        address, name = split(link.address)
        routing_type = self.source_type(link, address, is_qualified=bool(name))
        if routing_type == MULTICAST and not name:
            is_durable = link.requested.durability != Terminus.NONDURABLE
            durable_name = f"{link.client.connection.remote_container}.{link.endpoint.name}" if is_durable else None
            # DefaultSenderController.close deletes even a durable subscription when the client closes the link.
            self.subscribe(link, self.topics[address], durable_name)
            return
        queue = self.queues.get(name) if name else self.matching_queue(address) or self.queues.get(address)
        if not queue and self.auto_create:
            queue = self.create_queue(address, name or address, routing_type)
        if not queue or (name and queue not in self.bindings(address)):
            raise AmqpError("amqp:not-found", f"Queue: '{name or address}' does not exist")
        # AMQPSessionCallback.queueQuery.
        if queue.is_subscription and not name:
            raise AmqpError("amqp:internal-error", f"Incorrect Routing Type for queried queue {queue.name}")
        link.read(queue)
        link.browse_if_requested()

    def source_type(self, link: Link, address: str, is_qualified: bool) -> str:
        capabilities = link.capabilities()
        wanted = MULTICAST if "topic" in capabilities else ANYCAST if "queue" in capabilities else None
        # AMQPSessionCallback.addressQuery creates a missing address, but adds no type to one that exists.
        if not self.routing_types(address):
            if not self.auto_create or not address:
                raise AmqpError("amqp:not-found", "AMQ119010: source address does not exist")
            self.add_routing_type(address, wanted or MULTICAST)
        types = self.routing_types(address)
        if wanted and wanted not in types and not (wanted == ANYCAST and is_qualified):
            kind = "topic" if wanted == MULTICAST else "queue"
            raise AmqpError("amqp:illegal-state", f"Address {address} is not configured for {kind} support")
        return wanted or (MULTICAST if types == (MULTICAST,) else ANYCAST)

    def decline(self, link: Link, queue: Queue, message: Stored, delivery: Delivery) -> None:
        # ProtonServerSenderContext.handleExtendedDeliveryOutcomes.
        if delivery.remote_state == Delivery.REJECTED:
            self.dead_letter(queue, message.raw)
        elif delivery.remote.undeliverable:
            # The real broker offers it to other consumers at once; here they get it when this link ends.
            message.failures += delivery.remote.failed
            self.undeliverable.setdefault(link, []).append(message)
        else:
            self.put_back(queue, message, delivery.remote.failed)

    def fails_unsettled(self, link: Link) -> bool:
        # Seen: delivery-count stays, whether the link is closed, or the connection is closed or cut.
        return False

    def detached(self, link: Link) -> None:
        self.producer_types.pop(link, None)
        if link.queue:
            for message in self.undeliverable.pop(link, []):
                self.put_back(link.queue, message, has_failed=False)
        super().detached(link)
        if link.requested.dynamic:
            self.anycast.pop(link.node.name, None)

    # Management

    def answer_request(self, link: Link, request: Message) -> bool:
        if link.address != MANAGEMENT:
            return False
        # ServerSessionImpl.handleManagementMessage checks the right "manage" for each request. Seen: the link
        # attaches, and the rejection's condition is "failed".
        if not self.may_manage:
            raise AmqpError("failed", "AMQ229032: User: guest does not have permission='MANAGE'")
        # ManagementServiceImpl.handleMessage: the reply is a JSON array with the value or the error's text.
        has_succeeded, result = self.attribute(request.properties or {})
        reply = Message(body=json.dumps([result], separators=(",", ":")))
        reply.properties = {"_AMQ_OperationSucceeded": has_succeeded}
        reply.correlation_id = request.correlation_id or request.id or "null"
        if queue := self.matching_queue(request.reply_to or ""):
            self.reply(queue, reply)
        return True

    def attribute(self, properties: Json) -> tuple[bool, str | list[str]]:
        # ActiveMQServerControlImpl.getVersion; AddressControlImpl.getRoutingTypes, getQueueNames and getBindingNames.
        resource, attribute = properties.get("_AMQ_ResourceName", ""), properties.get("_AMQ_Attribute")
        kind, _, address = resource.partition(".")
        if (resource, attribute) == ("broker", "version"):
            return True, "2.44.0"
        # QueueControlImpl.getAddress.
        if (kind, attribute) == ("queue", "address") and (queue := self.queues.get(address)):
            return True, next(name for name in [*self.anycast, *self.topics] if queue in self.bindings(name))
        if kind != "address" or not self.routing_types(address):
            return False, f"Problem while retrieving attribute {attribute}"
        if attribute == "routingTypes":
            return True, list(self.routing_types(address))
        if attribute in ("queueNames", "bindingNames"):
            return True, [queue.name for queue in self.bindings(address)]
        return False, f"Problem while retrieving attribute {attribute}"
