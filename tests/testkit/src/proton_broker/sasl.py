"""The server side of SASL, which Debian's Proton lacks."""

import struct
from asyncio import StreamReader, StreamWriter
from collections.abc import Sequence
from typing import Any

from proton import ubyte

from .codec import decode, encode, symbols

HEADER = b"AMQP\3\1\0\0"
MECHANISMS, OUTCOME = 0x40, 0x44


def frame(descriptor: int, field: Any) -> bytes:
    body = encode(descriptor, [field])
    return struct.pack(">IBBH", len(body) + 8, 2, 1, 0) + body


async def log_in(
    reader: StreamReader, writer: StreamWriter, offered: Sequence[str], anonymous: Sequence[str]
) -> str | None:
    """Returns the client's mechanism if it is among `anonymous`, or is PLAIN with guest/guest."""
    await reader.readexactly(len(HEADER))
    writer.write(HEADER + frame(MECHANISMS, symbols(offered)))
    size, _ = struct.unpack(">II", await reader.readexactly(8))
    fields = decode(await reader.readexactly(size - 8))
    is_valid = fields[0] in anonymous or fields[:2] == ["PLAIN", b"\0guest\0guest"]
    writer.write(frame(OUTCOME, ubyte(not is_valid)))
    return str(fields[0]) if is_valid else None
