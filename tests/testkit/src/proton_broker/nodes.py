"""Queues, topics and the messages in them."""

import heapq
from dataclasses import dataclass, field
from typing import Any

Json = dict[str, Any]
DEAD = "/$DeadLetterQueue"


@dataclass(order=True)
class Stored:
    """A message in one queue."""

    number: int
    raw: bytes = field(compare=False)
    # The broker's clock when the message arrived.
    arrival: float = field(compare=False)
    session: str | None = field(default=None, compare=False)
    failures: int = field(default=0, compare=False)


class Node:
    def __init__(self, name: str) -> None:
        self.name = name
        # The command that declared the node.
        self.habits: Json = {}


class Queue(Node):
    def __init__(self, name: str) -> None:
        super().__init__(name)
        # A heap for each session that has messages. Messages outside sessions are under None.
        self.waiting: dict[str | None, list[Stored]] = {}
        self.unsettled = 0
        # Whether it belongs to a topic, and takes no messages but the topic's.
        self.is_subscription = False

    def put(self, message: Stored) -> None:
        heapq.heappush(self.waiting.setdefault(message.session, []), message)

    def take(self, session: str | None) -> Stored:
        """Takes the oldest message. It counts as unsettled until `put_back` or `remove`."""
        message = heapq.heappop(self.waiting[session])
        if not self.waiting[session]:
            del self.waiting[session]
        self.unsettled += 1
        return message

    def put_back(self, message: Stored) -> None:
        self.unsettled -= 1
        self.put(message)

    def remove(self) -> None:
        self.unsettled -= 1

    def depth(self) -> int:
        return sum(map(len, self.waiting.values())) + self.unsettled

    def snapshot(self) -> "Queue":
        """Returns a queue with the messages that wait now, for a browser."""
        copy = Queue(self.name)
        copy.waiting = {session: list(heap) for session, heap in self.waiting.items()}
        return copy


class Topic(Node):
    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.subscriptions: list[Queue] = []
