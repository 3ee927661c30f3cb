"""The tokens of Service Bus's node $cbs. The source is GUIDE, "Claims-based authorization"; see `service_bus`."""

from collections.abc import Callable
from weakref import WeakKeyDictionary

from proton import Message, timestamp

from .client import Client
from .nodes import Json

# Recalled from the SDKs: the type of an Entra ID token is "jwt".
TYPES = ("jwt", "servicebus.windows.net:sastoken")
# The seconds within which a connection without a login must put a token.
DEADLINE = 20


def path_of(address: str) -> str:
    """Returns the entity of a path or URI. Recalled: Service Bus ignores case."""
    _, is_uri, rest = address.partition("://")
    return (rest.partition("/")[2] if is_uri else address).strip("/").lower()


class Tokens:
    def __init__(self) -> None:
        self.lifetimes: dict[str, float] = {}
        self.expiries: dict[str, float] = {}
        # A token belongs to one connection: when it expires, by path.
        self.grants: WeakKeyDictionary[Client, dict[str, float]] = WeakKeyDictionary()
        self.deadlines: WeakKeyDictionary[Client, float] = WeakKeyDictionary()
        self.log: list[Json] = []

    def add(self, lifetimes: dict[str, float]) -> None:
        self.lifetimes |= lifetimes
        for token in lifetimes:
            self.expiries.pop(token, None)

    def put(self, client: Client, request: Message, now: float, exists: Callable[[str], bool]) -> tuple[int, str]:
        """Returns the status code and its description. The codes are recalled from the SDKs."""
        properties, token = request.properties or {}, request.body
        audience, kind = properties.get("name"), properties.get("type")
        if properties.get("operation") != "put-token" or not isinstance(token, str) or not isinstance(audience, str):
            return 400, "The request is not a valid put-token."
        if kind not in TYPES or "://" not in audience:
            status = 400, "The token type or the audience is invalid."
        elif token not in self.lifetimes:
            status = 401, "InvalidSignature: The token has an invalid signature."
        elif self.expiries.setdefault(token, now + self.lifetimes[token]) <= now:
            status = 401, "ExpiredToken: The token is expired."
        elif (path := path_of(audience)) and not exists(path):
            status = 404, f"The messaging entity '{audience}' could not be found."
        else:
            self.grants.setdefault(client, {})[path] = self.expiries[token]
            self.deadlines.pop(client, None)
            status = 202, "Accepted"
        expiration = properties.get("expiration")
        expires_at = int(expiration) if isinstance(expiration, timestamp) else None
        self.log.append({"token": token, "audience": audience, "type": kind, "status": status[0], "expiration": expires_at})
        return status

    def allow(self, client: Client, address: str, now: float) -> bool:
        """Recalled: a token covers its audience and every path below it."""
        path = path_of(address) + "/"
        valid = (audience for audience, expiry in self.grants.get(client, {}).items() if expiry > now)
        return not client.is_anonymous or any(not audience or path.startswith(audience + "/") for audience in valid)
