"""The AMQP channel of IBM MQ 9.2 and later. None of this was run against the real broker. The sources:

SUPPORT   IBM MQ documentation, "AMQP 1.0 support"
INCOMING  the same, "Mapping AMQP fields onto IBM MQ fields (incoming messages)"
OUTGOING  the same, "Mapping IBM MQ fields onto AMQP fields (outgoing messages)"
PHP       timsweb/php-amqp1.0, docs/brokers/ibm-mq.md and its list of lessons, from tests with 9.4.2
SUTRA     the manual of the Sutra engine, "Connecting the engine to IBM MQ", from tests with 10.0.1
"""

import re
import uuid
from types import MappingProxyType
from typing import Any

from proton import Delivery, Message, Terminus, ubyte, uint, ulong

from . import codec
from .broker import Broker
from .client import AmqpError, Client, FatalError, Link, LinkError
from .codec import Sections
from .nodes import Queue, Stored, Topic

# INCOMING, "Message properties" (recalled): names are Java identifiers and no SQL keywords, and the types are those of
# JMS. SUTRA confirms that IBM documents the rule for names, but saw 10.0.1 accept a hyphen.
PROPERTY_NAME = re.compile(r"(?!JMS(?!X|_IBM))(?!\d)[\w$]{1,4095}")
KEYWORDS = {"NULL", "TRUE", "FALSE", "NOT", "AND", "OR", "BETWEEN", "LIKE", "IN", "IS", "ESCAPE"}
PROPERTY_TYPES = {"NoneType", "bool", "byte", "short", "int32", "int", "float32", "float", "bytes", "str"}
# SUTRA: the channel's default MAXMSGL. Assumed: links do not announce it.
MAX_MESSAGE_LENGTH = 4 << 20


def unsupported(what: str) -> AmqpError:
    # The condition is assumed. It is that of AMQXR2101E below.
    return AmqpError("amqp:not-implemented", f"the message was rejected because of {what}")


def check(message: Message, sections: Sections, properties: list[Any]) -> None:
    if sum(map(len, sections.encoded.values())) > MAX_MESSAGE_LENGTH:
        raise AmqpError("amqp:link:message-size-exceeded", "MQRC_MSG_TOO_BIG_FOR_CHANNEL")  # Assumed.
    # INCOMING, the restrictions at its start.
    if codec.ANNOTATIONS in sections.encoded:
        raise unsupported("its message-annotations")
    if any(isinstance(properties[field], uuid.UUID | ulong) for field in (codec.MESSAGE_ID, codec.CORRELATION_ID)):
        raise unsupported("the type of its message-id or correlation-id")
    for name, value in (message.properties or {}).items():
        if not PROPERTY_NAME.fullmatch(name) or name.upper() in KEYWORDS:
            raise unsupported(f"the property name '{name}'")
        if type(value).__name__ not in PROPERTY_TYPES:
            raise unsupported(f"the type of the property '{name}'")


def is_for_queue(link: Link) -> bool:
    # SUPPORT, "ATTACH frame": topic wins over queue, and is the default.
    capabilities = link.capabilities()
    return "topic" not in capabilities and ("queue" in capabilities or "temporary-queue" in capabilities)


class IbmMq(Broker):
    # The trace of 9.0.3 in Azure/amqpnetlite issue 248. The container is the channel. Proton limits channel-max.
    mechanisms = ("ANONYMOUS", "PLAIN")
    container = "SYSTEM.DEF.AMQP"
    properties = MappingProxyType(
        {"product": "IBM MQ AMQP Support", "version": "p903-L170513", "platform": "Linux", "host": "localhost"}
    )
    max_frame_size, idle_timeout = 0xFFFFFFFF, 0
    has_dead_letters = False

    def opened(self, client: Client) -> None:
        # SUPPORT, "Container IDs". SUTRA: the older of two connections with one id is closed. Conditions are assumed.
        if len(client.connection.remote_container or "") > 256:
            raise FatalError("amqp:invalid-field", "the client identifier is too long")
        # SUPPORT lists these characters, except for "-" and ":", which appear in traces.
        if not re.fullmatch(r"[\w%/.:-]+", client.connection.remote_container or "", re.ASCII):
            raise FatalError("amqp:invalid-field", "the client identifier has an invalid character")
        for other in client.namesakes():
            other.close(FatalError("amqp:link:stolen", "another client has connected with this identifier"))

    def begun(self, client: Client) -> None:
        # SUPPORT, "Sessions". The condition is assumed.
        if client.sessions > 1:
            raise FatalError("amqp:not-implemented", "only one session is supported")

    def destination(self, link: Link, name: str) -> Queue | Topic:
        if not is_for_queue(link):
            # SUTRA: any topic string is valid, and without a subscriber a message reaches no one.
            return self.topics.get(name) or Topic(name)
        if name not in self.queues:
            # ibm-messaging/mq-dev-patterns, amqp-qpid/README.md, shows this for the name "null". Assumed for others.
            raise AmqpError("amqp:not-found", f"AMQXR0025E: the client used an invalid destination name '{name}'")
        return self.queues[name]

    def attach_producer(self, link: Link) -> None:
        # PHP: a null source causes a NullPointerException. What the client then sees is assumed.
        if link.endpoint.remote_source.type == Terminus.UNSPECIFIED:
            raise FatalError("amqp:internal-error", "java.lang.NullPointerException")
        link.node = self.destination(link, link.address)
        # SUPPORT, "ATTACH frame". The refusal is assumed.
        if isinstance(link.node, Topic) and link.endpoint.name != link.address:
            raise AmqpError("amqp:invalid-field", "the name of a link to a topic must be the topic string")

    def attach_consumer(self, link: Link) -> None:
        if isinstance(node := self.destination(link, link.address), Queue):
            link.read(node)
            link.browse_if_requested()  # SUPPORT, "ATTACH frame".
        else:
            self.subscribe(link, self.declare_topic(node.name))

    def route(self, link: Link, message: Message, sections: Sections) -> list[Queue]:
        # Azure/amqpnetlite issue 226: `to` is required, but may be empty. PHP: it overrides the link's target.
        properties = sections.fields(codec.PROPERTIES)
        if (to := properties[codec.TO]) is None:
            text = "AMQXR0032E: the client has not specified an address to obtain the destination name"
            raise AmqpError("amqp:not-found", text)
        check(message, sections, properties)
        node = self.destination(link, to or link.address)
        return node.subscriptions if isinstance(node, Topic) else [node]

    def deliver(self, link: Link, message: Stored) -> tuple[str, bytes]:
        sections = Sections(message.raw)
        # INCOMING: delivery annotations and the footer are dropped. OUTGOING: there are no message annotations.
        for code in (codec.DELIVERY_ANNOTATIONS, codec.ANNOTATIONS, codec.FOOTER):
            sections.encoded.pop(code, None)
        # OUTGOING, "header": ttl is MQMD.Expiry, the remaining time in tenths of a second, or the maximum for
        # unlimited. delivery-count is the one that the sender set, so it does not show a redelivery.
        header = sections.fields(codec.HEADER)
        if ttl := header[codec.TTL]:
            header[codec.TTL] = uint(max(1, int(ttl - 1000 * (self.clock - message.arrival)) // 100) * 100)
        else:
            header[codec.TTL] = uint(codec.MAX_TTL)
        if (header[codec.PRIORITY] or 0) > 9:
            header[codec.PRIORITY] = ubyte(9)  # INCOMING, "Message descriptor".
        sections.replace(codec.HEADER, header)
        return str(next(self.numbers)), bytes(sections)

    def decline(self, link: Link, queue: Queue, message: Stored, delivery: Delivery) -> None:
        self.put_back(queue, message, has_failed=True)
        # SUPPORT, "Delivery state": only accepted in 9.0; later also released and modified, but not undeliverable-here
        # (recalled). The error is from mq-dev-patterns, amqp-qpid/README.md. Assumed: it closes the link.
        if delivery.remote_state == Delivery.REJECTED or delivery.remote.undeliverable:
            raise LinkError("amqp:not-implemented", "AMQXR2101E: the state of the AMQP message is not supported")
