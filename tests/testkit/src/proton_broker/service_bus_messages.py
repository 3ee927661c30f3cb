"""Which messages Service Bus takes, and what it adds to them. `service_bus` lists the sources."""

import time
from typing import Any

from proton import Message, symbol, timestamp, uint

from . import codec
from .client import AmqpError
from .codec import Sections
from .nodes import Stored

# QUOTAS, "Message property size", "Maximum size of a message ID" and "of a message session ID".
MAX_PROPERTY_SIZE, MAX_HEADER_SIZE, MAX_ID_LENGTH = 32 * 1024 - 1, 64 * 1024, 128
# Azure/azure-service-bus-dotnet pull request 512.
UNSUPPORTED_TYPES = {"bytes": "System.Byte[]", "list": "List", "dict": "AmqpMap", "Array": "Array"}
# The end of the year 9999, .NET's greatest time.
NEVER = 253_402_300_799_999


def from_now(seconds: float) -> int:
    """Returns an AMQP timestamp."""
    return int(1000 * (time.time() + seconds))


def check(message: Message, sections: Sections) -> None:
    for name, value in (message.properties or {}).items():
        # Azure/azure-sdk-for-python issue 30140 shows this condition for binary. Assumed for the other types.
        if kind := UNSUPPORTED_TYPES.get(type(value).__name__):
            text = f"Serialization operation failed due to unsupported type {kind}."
            raise AmqpError("amqp:link:message-size-exceeded", text)
        # Azure/azure-sdk-for-net issue 15325: the rejection asks for a retry, which fails again. The condition that
        # goes with this text is in amqp/rhea issue 303.
        if any(isinstance(text, str) and len(text.encode()) > MAX_PROPERTY_SIZE for text in (name, value)):
            text = "The service was unable to process the request; please retry the operation."
            raise AmqpError("amqp:internal-error", text)
    # Assumed: the two conditions below, and that the header is measured in its AMQP encoding.
    if sum(len(raw) for code, raw in sections.encoded.items() if code < codec.DATA) > MAX_HEADER_SIZE:
        raise AmqpError("amqp:link:message-size-exceeded", "The size of the message header exceeds the limit.")
    for value in (message.id, message.group_id, message.reply_to_group_id):
        # .NET counts UTF-16 code units.
        if isinstance(value, str) and len(value.encode("utf-16-le")) > 2 * MAX_ID_LENGTH:
            raise AmqpError("com.microsoft:argument-out-of-range", "An id exceeds the limit of 128 characters.")


def enqueued(raw: bytes, number: int, arrival: float, has_sessions: bool) -> Stored:
    """Returns a message as the queue keeps it.

    ROUND TRIP: durable, priority and the sender's annotations are kept.
    """
    sections, now = Sections(raw), from_now(0)
    header, properties = sections.fields(codec.HEADER), sections.fields(codec.PROPERTIES)
    ttl, created, expiry = header[codec.TTL], properties[codec.CREATION_TIME], properties[codec.EXPIRY_TIME]
    if not ttl:
        # ROUND TRIP: a pair of times is kept. Azure/azure-service-bus issue 432: never is the year 9999. Recalled: the
        # ttl is then the maximum.
        header[codec.TTL], expiry = uint(codec.MAX_TTL), expiry if created and expiry else NEVER
    elif ttl == codec.MAX_TTL and created and expiry:
        # Azure/azure-sdk-for-java pull request 11354: the difference carries a limit that is too large for ttl.
        expiry = min(NEVER, now + expiry - created)
    else:
        # GUIDE, "properties": absolute-expiry-time is ignored on input, and authoritative on output.
        expiry = now + ttl
    properties[codec.EXPIRY_TIME] = timestamp(expiry)
    header[codec.DELIVERY_COUNT] = uint(0)  # ROUND TRIP: the sender's count is ignored.
    sections.replace(codec.HEADER, header)
    sections.replace(codec.PROPERTIES, properties)
    # GUIDE, "Message annotations".
    annotate(sections, {"x-opt-enqueued-time": timestamp(now), "x-opt-sequence-number": number})
    return Stored(number, bytes(sections), arrival, properties[codec.GROUP_ID] if has_sessions else None)


def annotate(sections: Sections, annotations: dict[str, Any]) -> None:
    added = {symbol(name): value for name, value in annotations.items()}
    sections.replace(codec.ANNOTATIONS, sections.entries(codec.ANNOTATIONS) | added)


def locked(raw: bytes, until: int) -> bytes:
    sections = Sections(raw)
    annotate(sections, {"x-opt-locked-until": timestamp(until)})
    return bytes(sections)


def with_reason(raw: bytes, info: dict[str, Any]) -> bytes:
    """Returns a dead letter. SDK, AmqpReceiver.GetRejectedOutcome (recalled), puts the reason in the error's info."""
    sections = Sections(raw)
    reason = {name: info[name] for name in ("DeadLetterReason", "DeadLetterErrorDescription") if name in info}
    sections.replace(codec.APPLICATION_PROPERTIES, sections.entries(codec.APPLICATION_PROPERTIES) | reason)
    return bytes(sections)
