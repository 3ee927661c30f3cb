"""Refusals, and a reader of little-endian structures that refuses malformed ones."""

from dataclasses import dataclass
from uuid import UUID


@dataclass
class Refusal(Exception):
    name: str
    reason: str


def require(condition: object, name: str, reason: str) -> None:
    if not condition:
        raise Refusal(name, reason)


@dataclass
class Reader:
    data: bytes
    refusal: str
    section: str
    offset: int = 0

    def check(self, condition: object, cause: str) -> None:
        require(condition, self.refusal, f"{self.section}: {cause}")

    def take(self, size: int) -> bytes:
        self.check(0 <= size <= len(self.data) - self.offset, f"no room for {size} bytes at offset {self.offset}")
        self.offset += size
        return self.data[self.offset - size : self.offset]

    def align(self) -> None:
        self.take(-self.offset % 4)

    def padded(self, size: int) -> bytes:
        value = self.take(size)
        self.align()
        return value

    def number(self, size: int = 4) -> int:
        return int.from_bytes(self.take(size), "little")

    def guid(self) -> UUID:
        return UUID(bytes_le=self.take(16))

    def text(self, size: int) -> str:
        """Read a UTF-16 string whose size in bytes includes its terminator."""
        self.check(size % 2 == 0, "a string has an odd size")
        value, terminator, rest = self.take(size).decode("utf-16-le", "surrogatepass").partition("\0")
        self.check(terminator and not rest, "a string's terminator is missing or early")
        return value
