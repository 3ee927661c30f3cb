"""Azure Service Bus, Standard tier. None of this was run against the real service. The sources:

GUIDE       Microsoft Learn, "AMQP 1.0 in Azure Service Bus and Event Hubs protocol guide"
OPERATIONS  the same, "AMQP 1.0 in Microsoft Azure Service Bus: request-response-based operations"
SETTLEMENT  the same, "Message transfers, locks, and settlement"
QUOTAS      the same, "Service Bus quotas"
SDK         Azure/azure-sdk-for-net, Azure.Messaging.ServiceBus; the names are in AmqpClientConstants
ROUND TRIP  its tests CanRoundTripAmqpProperties and CanRoundTripAbsoluteExpiryCreationTime, which use the service
"""

import random
import time
import uuid
from dataclasses import dataclass
from typing import Any, TextIO

from proton import UNDESCRIBED, Array, Data, Delivery, Described, Message, int32, symbol, timestamp

from . import service_bus_messages as messages
from .broker import Broker
from .client import AmqpError, Client, FatalError, Link, LinkError
from .codec import Sections, value_of
from .nodes import Json, Queue, Stored, Topic
from .service_bus_tokens import DEADLINE, Tokens, path_of

CBS, MANAGEMENT = "$cbs", "/$management"
SESSION_FILTER = symbol("com.microsoft:session-filter")
MESSAGE_LOCK_LOST, SESSION_LOCK_LOST = "com.microsoft:message-lock-lost", "com.microsoft:session-lock-lost"
LOCK_LOST_TEXT = "The lock supplied is invalid. Either the lock expired, or the message has already been removed."
# .NET counts time in steps of 100 ns from the year 1.
TICKS_AT_EPOCH = 621_355_968_000_000_000


@dataclass
class MessageLock:
    link: Link
    queue: Queue
    message: Stored
    expiry: float


class RequestError(Exception):
    """Fails a management request. The arguments are the status code, the condition and the description."""


def lock_duration(queue: Queue) -> float:
    return float(queue.habits.get("lock", 60))


def new_tag() -> str:
    """Returns 16 random bytes. Proton takes a tag as a string, and each of these characters is two bytes of UTF-8."""
    return "".join(map(chr, random.choices(range(0x80, 0x800), k=8)))


def tag_of(token: uuid.UUID) -> str:
    # OPERATIONS, "Message Renew Lock": the tag is the lock token, in the byte order of a .NET Guid.
    return token.bytes_le.decode(errors="replace")


def is_service(link: Link) -> bool:
    return link.address == CBS or link.address.endswith(MANAGEMENT)


class ServiceBus(Broker):
    # Recalled from frame traces. The open frame has no properties.
    mechanisms = ("MSSBCBS", "PLAIN", "ANONYMOUS", "EXTERNAL")
    anonymous_mechanisms = ("MSSBCBS", "ANONYMOUS")
    container = f"{uuid.uuid4().hex}_G9"
    max_frame_size, channel_max, idle_timeout = 65536, 4999, 240
    # QUOTAS, "Message size". SETTLEMENT: the maximum delivery count, whose default is recalled.
    max_size, max_deliveries = 256 * 1024, 10

    def __init__(self, journal: TextIO) -> None:
        super().__init__(journal)
        self.tokens = Tokens()
        # By delivery tag.
        self.message_locks: dict[str, MessageLock] = {}
        # When the lock of a session receiver expires, and when the wait of one without a session ends.
        self.session_locks: dict[Link, float] = {}
        self.session_waits: dict[Link, float] = {}
        self.management_status: int | None = None
        self.unlock_on_close = False
        self.faults: list[str] = []
        self.dead_letter_reasons: list[Json] = []
        self.counts = {"lock_renewals": 0, "session_lock_renewals": 0, "expired_locks": 0}

    def obey(self, order: Json) -> None:
        self.tokens.add(order.get("tokens", {}))
        self.management_status = order.get("management_status", self.management_status)
        self.unlock_on_close = order.get("unlock_on_close", self.unlock_on_close)
        self.faults += order.get("faults", [])
        super().obey(order)
        if "advance" in order:
            self.expire_locks()
            self.expire_tokens()

    def state(self) -> Json:
        sessions = sorted(str(link.session) for link in self.session_locks)
        own = {"locked_sessions": sessions, "tokens": self.tokens.log, "dead_letter_reasons": self.dead_letter_reasons}
        return super().state() | self.counts | own

    def has_fault(self, name: str) -> bool:
        if name not in self.faults:
            return False
        self.faults.remove(name)
        return True

    # Entities and links

    def declare_subscription(self, topic: Topic, name: str) -> Queue:
        # OPERATIONS, "Service Bus entity address".
        queue = super().declare_subscription(topic, f"{topic.name}/subscriptions/{name}")
        queue.is_subscription = True
        return queue

    def find(self, address: str) -> Queue | Topic | None:
        path = path_of(address).removesuffix(MANAGEMENT)
        nodes: list[Queue | Topic] = [*self.queues.values(), *self.topics.values()]
        return next((node for node in nodes if node.name.lower() == path), None)

    def entity(self, link: Link) -> Queue | Topic:
        # GUIDE, "Claims-based authorization". The conditions are recalled.
        if not self.tokens.allow(link.client, link.address, self.clock):
            raise AmqpError("amqp:unauthorized-access", "Unauthorized access. Claims are required for this operation.")
        if node := self.find(link.address):
            return node
        raise AmqpError("amqp:not-found", f"The messaging entity '{link.address}' could not be found.")

    def opened(self, client: Client) -> None:
        if client.is_anonymous:
            self.tokens.deadlines[client] = self.clock + DEADLINE

    def attach(self, link: Link) -> None:
        link.endpoint.rcv_settle_mode = link.endpoint.remote_rcv_settle_mode
        if not is_service(link):
            super().attach(link)
            return
        if link.address != CBS:
            self.entity(link)
        elif any((other.address, other.is_consumer) == (CBS, link.is_consumer) for other in link.client.links.values()):
            # Azure/azure-event-hubs-node issue 174.
            raise AmqpError("amqp:not-allowed", "A link to the connection's $cbs node has already been opened.")
        if link.is_consumer:
            link.queue, link.ignores_outcomes = Queue(link.address), True

    def attach_producer(self, link: Link) -> None:
        link.node = self.entity(link)
        # Azure/amqpnetlite issue 427 shows this condition for an entity of the wrong type. Assumed here and below.
        if isinstance(link.node, Queue) and link.node.is_subscription:
            raise AmqpError("amqp:not-allowed", "Cannot open a sender for entity type Subscriber.")

    def attach_consumer(self, link: Link) -> None:
        queue = self.entity(link)
        if isinstance(queue, Topic):
            raise AmqpError("amqp:not-allowed", "Cannot open a receiver for entity type Topic.")
        link.read(queue)
        filters = value_of(link.requested.filter) or {}
        # The texts are from Azure/azure-service-bus issue 326 and danielgerlag/workflow-core issue 1217. The condition
        # is recalled.
        if queue.habits.get("sessions") and SESSION_FILTER not in filters:
            text = (
                "It is not possible for an entity that requires sessions to create a non-sessionful message receiver."
            )
            raise AmqpError("amqp:not-allowed", text)
        if SESSION_FILTER in filters:
            if not queue.habits.get("sessions"):
                text = "A sessionful message receiver cannot be created on an entity that does not require sessions."
                raise AmqpError("amqp:not-allowed", text)
            value = filters[SESSION_FILTER]
            self.request_session(link, queue, value.value if isinstance(value, Described) else value)

    def detached(self, link: Link) -> None:
        self.session_waits.pop(link, None)
        if self.session_locks.pop(link, None) is not None:
            # Azure/azure-service-bus issue 694: the session is free at once. Recalled from "Message sessions": its
            # deliveries do not count as failed.
            self.return_unsettled(link, has_failed=False)
        elif self.unlock_on_close:
            for tag in link.unsettled:
                self.message_locks.pop(tag, None)
            self.return_unsettled(link, has_failed=True)
        # Otherwise they stay locked: Azure/azure-sdk-for-python pull request 47999, Azure/amqpnetlite issue 340.

    # Sessions. All of this is recalled from the SDK's AmqpConnectionScope and AmqpReceiver.

    def request_session(self, link: Link, queue: Queue, session: str | None) -> None:
        if session is None:
            timeout = (link.endpoint.remote_properties or {}).get("com.microsoft:timeout", 60_000)
            link.is_waiting, self.session_waits[link] = True, time.monotonic() + self.clock + timeout / 1000
        elif session in self.locked_sessions(queue):
            raise AmqpError("com.microsoft:session-cannot-be-locked", "The session is locked by another receiver.")
        else:
            self.lock_session(link, queue, session)

    def locked_sessions(self, queue: Queue) -> set[str | None]:
        return {link.session for link in self.session_locks if link.queue is queue}

    def lock_session(self, link: Link, queue: Queue, session: str) -> None:
        link.session, self.session_locks[link] = session, self.clock + lock_duration(queue)
        filters = link.terminus.filter
        filters.clear()
        filters.put_object({SESSION_FILTER: session})
        ticks = TICKS_AT_EPOCH + 10_000 * messages.from_now(lock_duration(queue))
        link.endpoint.properties = {symbol("com.microsoft:locked-until-utc"): ticks}

    def pump(self) -> None:
        # The attach for the next available session is answered when there is one, or when its timeout has passed.
        # That is the client's own timeout, so it also passes in real time.
        for link, deadline in list(self.session_waits.items()):
            if not (queue := link.queue):
                continue
            taken = self.locked_sessions(queue)
            oldest = min((heap[0] for name, heap in queue.waiting.items() if name and name not in taken), default=None)
            if oldest and oldest.session:
                del self.session_waits[link]
                # Azure/azure-service-bus-dotnet issue 375, Azure/azure-sdk-for-java issue 33313.
                if self.has_fault("accept_error"):
                    link.close(AmqpError("amqp:internal-error", "The service was unable to process the request."))
                    continue
                if not self.has_fault("no_session_id"):
                    self.lock_session(link, queue, oldest.session)
                link.open()
            elif deadline <= time.monotonic() + self.clock:
                link.close(AmqpError("com.microsoft:timeout", "The operation did not complete within the timeout."))
        super().pump()

    # Messages

    def receive(self, link: Link, raw: bytes) -> int | None:
        # AMQP 1.0, section 2.8.18: a message above max-message-size is an error of the link.
        if 0 < link.endpoint.max_message_size < len(raw):
            raise LinkError("amqp:link:message-size-exceeded", "The received message exceeds the link's limit.")
        return super().receive(link, raw)

    def route(self, link: Link, message: Message, sections: Sections) -> list[Queue]:
        messages.check(message, sections)
        return super().route(link, message, sections)

    def store(self, queue: Queue, raw: bytes) -> None:
        queue.put(messages.enqueued(raw, next(self.numbers), self.clock, bool(queue.habits.get("sessions"))))

    def deliver(self, link: Link, message: Stored) -> tuple[str, bytes]:
        tag, raw = new_tag(), super().deliver(link, message)[1]
        if not link.queue or link.ignores_outcomes or link.is_presettled:
            return tag, raw
        if link.session is not None:
            # Recalled: the session's lock covers its messages, whose own locks never end.
            return tag, messages.locked(raw, messages.NEVER)
        # GUIDE, "Flow control": the lock starts when the message is taken from the entity.
        duration = lock_duration(link.queue)
        self.message_locks[tag] = MessageLock(link, link.queue, message, self.clock + duration)
        return tag, messages.locked(raw, messages.from_now(duration))

    def settle(self, link: Link, delivery: Delivery) -> None:
        if self.has_fault("throttled_outcome"):
            # "Throttling operations on Azure Service Bus" counts completions. The form of the answer is assumed.
            delivery.local.condition = AmqpError("com.microsoft:server-busy", "The request was throttled.").condition
            delivery.update(Delivery.REJECTED)
            return
        self.message_locks.pop(delivery.tag, None)
        if delivery.tag in link.unsettled:
            super().settle(link, delivery)
        elif not delivery.settled:
            # SETTLEMENT: the answer to a late outcome is negative. A client that has settled gets none.
            delivery.local.condition = AmqpError(MESSAGE_LOCK_LOST, LOCK_LOST_TEXT).condition
            delivery.update(Delivery.REJECTED)

    def decline(self, link: Link, queue: Queue, message: Stored, delivery: Delivery) -> None:
        # Recalled from the SDK's AmqpReceiver: this condition dead-letters, and undeliverable-here defers, after which
        # the message is only available by its sequence number. GUIDE, "Flow control": otherwise it returns.
        condition = delivery.remote.condition
        if condition and condition.name == "com.microsoft:dead-letter":
            self.dead_letter_reasons.append(condition.info or {})
            self.dead_letter(queue, messages.with_reason(message.raw, condition.info or {}))
        elif not delivery.remote.undeliverable:
            self.put_back(queue, message, has_failed=True)

    def give_up(self, queue: Queue, message: Stored) -> None:
        # Recalled from "Overview of Service Bus dead-letter queues".
        text = f"Message could not be consumed after {message.failures} delivery attempts."
        reason = {"DeadLetterReason": "MaxDeliveryCountExceeded", "DeadLetterErrorDescription": text}
        self.dead_letter(queue, messages.with_reason(message.raw, reason))

    # Expiry

    def expire_locks(self) -> None:
        # SETTLEMENT: the message returns to the front of the queue, and the delivery counts.
        for tag, lock in list(self.message_locks.items()):
            if lock.expiry <= self.clock:
                del self.message_locks[tag], lock.link.unsettled[tag]
                self.put_back(lock.queue, lock.message, has_failed=True)
                self.counts["expired_locks"] += 1
        for link, expiry in list(self.session_locks.items()):
            if expiry <= self.clock:
                self.return_unsettled(link, has_failed=True)
                link.close(AmqpError(SESSION_LOCK_LOST, "The session lock has expired."))  # Recalled.
                self.counts["expired_locks"] += 1

    def expire_tokens(self) -> None:
        # GUIDE, "Claims-based authorization". The link's error is from Azure/azure-sdk-for-python issue 23487; the
        # connection's is assumed.
        for link in self.links():
            if link.address != CBS and not self.tokens.allow(link.client, link.address, self.clock):
                text = "The link is force detached. Code: RenewToken. Details: Unauthorized access."
                link.close(AmqpError("amqp:link:detach-forced", text))
        for client in filter(Client.is_open, self.clients):
            if self.tokens.deadlines.get(client, float("inf")) <= self.clock:
                client.close(FatalError("amqp:connection:forced", "No token was put within 20 seconds."))

    # Requests

    def answer_request(self, link: Link, request: Message) -> bool:
        if not is_service(link):
            return False
        reply = Message(correlation_id=request.id)
        receivers = [other for other in link.client.links.values() if other.address == link.address and other.queue]
        if link.address == CBS:
            status, text = self.tokens.put(link.client, request, self.clock, lambda path: bool(self.find(path)))
            reply.properties = {"status-code": int32(status), "status-description": text}
        else:
            # OPERATIONS, "Attach to entity management node". errorCondition is recalled from the SDK.
            receivers = [other for other in receivers if other.endpoint.remote_target.address == request.reply_to]
            try:
                reply.body = self.manage(link, request.properties or {}, request.body)
                reply.properties = {"statusCode": int32(200), "statusDescription": "OK"}
            except RequestError as error:
                status, condition, text = error.args
                reply.properties = {"statusCode": int32(status), "statusDescription": text}
                reply.properties["errorCondition"] = symbol(condition)
        if receivers and receivers[0].queue:
            self.reply(receivers[0].queue, reply)
        return True

    def manage(self, link: Link, properties: Json, body: Any) -> Json:
        queue, operation = self.find(link.address), properties.get("operation")
        if status := self.management_status:
            lost = MESSAGE_LOCK_LOST if operation == "com.microsoft:renew-lock" else SESSION_LOCK_LOST
            conditions = {401: "amqp:unauthorized-access", 410: lost, 503: "com.microsoft:server-busy"}
            raise RequestError(status, conditions.get(status, "amqp:internal-error"), "said by Proton")
        if isinstance(queue, Queue) and isinstance(body, dict):
            if operation == "com.microsoft:renew-lock" and isinstance(tokens := body.get("lock-tokens"), Array):
                return self.renew_locks(queue, tokens.elements)
            if operation == "com.microsoft:renew-session-lock" and "session-id" in body:
                return self.renew_session_lock(link.client, queue, body["session-id"], properties)
        raise RequestError(400, "com.microsoft:argument-error", "The request is not valid.")  # Assumed.

    def renew_locks(self, queue: Queue, tokens: tuple[uuid.UUID, ...]) -> Json:
        # OPERATIONS, "Message Renew Lock". The failure is from Azure/azure-sdk-for-java issue 31356. Assumed: one lost
        # lock fails the whole request.
        found = (self.message_locks.get(tag_of(token)) for token in tokens if isinstance(token, uuid.UUID))
        locks = [lock for lock in found if lock and lock.queue is queue]
        if len(locks) < len(tokens):
            raise RequestError(410, MESSAGE_LOCK_LOST, LOCK_LOST_TEXT)
        for lock in locks:
            lock.expiry = self.clock + lock_duration(queue)
        self.counts["lock_renewals"] += len(locks)
        expirations = [timestamp(messages.from_now(lock_duration(queue)))] * len(locks)
        return {"expirations": Array(UNDESCRIBED, Data.TIMESTAMP, *expirations)}

    def renew_session_lock(self, client: Client, queue: Queue, session: str, properties: Json) -> Json:
        # OPERATIONS, "Session Renew Lock". Assumed: the request must name the link with the lock, as the SDK does.
        for link in self.session_locks:
            is_holder = link.client is client and link.endpoint.name == properties.get("associated-link-name")
            if is_holder and link.queue is queue and link.session == session:
                self.session_locks[link] = self.clock + lock_duration(queue)
                self.counts["session_lock_renewals"] += 1
                return {"expiration": timestamp(messages.from_now(lock_duration(queue)))}
        raise RequestError(410, SESSION_LOCK_LOST, "The session lock has expired.")
