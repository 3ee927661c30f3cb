"""The subset of BER that LDAP needs (RFC 4511, 5.1)."""

import io
from collections.abc import Callable

Element = tuple[int, bytes]


def encode(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    return bytes([tag, 0x84]) + len(content).to_bytes(4, "big") + content


def read(take: Callable[[int], bytes]) -> Element | None:
    head = take(2)
    if len(head) < 2:
        return None
    return head[0], take(head[1] if head[1] < 0x80 else int.from_bytes(take(head[1] - 0x80), "big"))


def parse(content: bytes) -> list[Element]:
    take = io.BytesIO(content).read
    return list(iter(lambda: read(take), None))
