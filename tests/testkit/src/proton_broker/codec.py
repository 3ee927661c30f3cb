"""AMQP values, and changes to single sections of an encoded message."""

from collections.abc import Iterable
from typing import Any

from proton import UNDESCRIBED, Array, Data, Described, symbol, ulong

HEADER, DELIVERY_ANNOTATIONS, ANNOTATIONS, PROPERTIES, APPLICATION_PROPERTIES = range(0x70, 0x75)
DATA, VALUE, FOOTER = 0x75, 0x77, 0x78
# The positions of the fields in the header and in the properties.
DURABLE, PRIORITY, TTL, DELIVERY_COUNT = 0, 1, 2, 4
MESSAGE_ID, TO, CORRELATION_ID, EXPIRY_TIME, CREATION_TIME, GROUP_ID = 0, 2, 5, 8, 9, 10
FIELD_COUNTS = {HEADER: 5, PROPERTIES: 13}
MAX_TTL = 0xFFFFFFFF
# The width of a value, by the upper half of its format code.
FIXED_WIDTHS = {0x4: 0, 0x5: 1, 0x6: 2, 0x7: 4, 0x8: 8, 0x9: 16}


def encode(descriptor: int, value: Any) -> bytes:
    data = Data()
    data.put_object(Described(ulong(descriptor), value))
    return bytes(data.encode())


def decode(raw: bytes) -> Any:
    """Returns the first described value, without its descriptor."""
    data = Data()
    data.decode(raw)
    return value_of(data).value


def value_of(data: Data) -> Any:
    data.rewind()
    return data.get_object() if data.next() else None


def symbols(names: Iterable[str]) -> Array:
    return Array(UNDESCRIBED, Data.SYMBOL, *map(symbol, names))


def end_of_value(raw: bytes, start: int) -> int:
    category = raw[start] >> 4
    if category == 0:
        return end_of_value(raw, end_of_value(raw, start + 1))
    if category in FIXED_WIDTHS:
        return start + 1 + FIXED_WIDTHS[category]
    content = start + (5 if category % 2 else 2)
    return content + int.from_bytes(raw[start + 1 : content], "big")


class Sections:
    """A message split into sections, of which only those that are asked for are decoded."""

    def __init__(self, raw: bytes) -> None:
        self.encoded: dict[int, bytes] = {}
        start = 0
        while start < len(raw):
            if raw.startswith(b"\0\x53", start) and start + 3 < len(raw):
                code, end = raw[start + 2], end_of_value(raw, start)
            else:  # Clients write descriptors in the short form. Anything else passes unchanged.
                code, end = VALUE, len(raw)
            self.encoded[code] = self.encoded.get(code, b"") + raw[start:end]
            start = end

    def fields(self, code: int) -> list[Any]:
        """Returns all fields of the header or the properties."""
        fields: list[Any] = decode(self.encoded[code]) if code in self.encoded else []
        return fields + [None] * (FIELD_COUNTS[code] - len(fields))

    def entries(self, code: int) -> dict[Any, Any]:
        """Returns the annotations or the application properties."""
        return (decode(self.encoded[code]) if code in self.encoded else None) or {}

    def replace(self, code: int, value: Any) -> None:
        self.encoded[code] = encode(code, value)

    def __bytes__(self) -> bytes:
        return b"".join(self.encoded[code] for code in sorted(self.encoded))
