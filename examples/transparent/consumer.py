"""Decrypts and verifies the messages of a transparent route. Section numbers refer to MS-MQMQ."""

import os
import struct
import sys
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from hmac import compare_digest
from io import BytesIO
from itertools import product
from pathlib import Path
from typing import Any, TypeVar
from uuid import UUID

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, RSAPublicKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

AES_KEY_SIZES = {0x660E: 16, 0x660F: 24, 0x6610: 32}
HASHES = {0x8004: hashes.SHA1(), 0x800C: hashes.SHA256(), 0x800E: hashes.SHA512()}
MAX_CACHED_KEYS = 1000

Headers = Mapping[str, Any]
T = TypeVar("T")


class Refused(Exception):
    """Says why a message is refused. Tell your operator, and never the sender."""


@contextmanager
def refusing(reason: str) -> Iterator[None]:
    """Gives every failure of its block the same reason."""
    try:
        yield
    except (LookupError, TypeError, ValueError, struct.error):
        raise Refused(reason) from None


@dataclass(frozen=True)
class Verified:
    """What the sender has signed. Use these fields, and not those of the delivery."""

    signer: x509.Certificate
    version: str
    label: str
    body: bytes
    correlation_id: bytes
    response_queue: str | None
    destination: str | None  # Only version 2.0 covers it.


class Consumer:
    """Holds the keys. Use one for each thread."""

    def __init__(self, private_key: RSAPrivateKey, trusted: Iterable[x509.Certificate]) -> None:
        self._private_key = private_key
        self._trusted = {certificate.public_bytes(Encoding.DER): certificate for certificate in trusted}
        # The wrapped key and the AES key of each source machine, least recently used first.
        self._keys: dict[UUID, tuple[bytes, bytes]] = {}

    def open(self, headers: Headers | None, body: bytes) -> Verified:
        """Returns the content of a delivery, or raises Refused."""
        headers = headers or {}
        with refusing("it is not signed"):
            require(bool(binary(headers, "msmq-signature")))
        with refusing("its certificate is not one of the trusted ones"):
            signer = self._trusted[binary(headers, "msmq-sender-cert")]
        with refusing("its hash algorithm is not SHA-1, SHA-256 or SHA-512"):
            algorithm = HASHES[headers["msmq-hash-alg"]]
        with refusing("its signature was not made with the key of its certificate"):
            signature = Signature(signer, algorithm, binary(headers, "msmq-signature"))
        with refusing("its header msmq-signed-headers is missing or malformed"):
            fields = SignedFields(binary(headers, "msmq-signed-headers"), binary(headers, "msmq-extension"))
        with refusing("its label is not the signed one"):
            require(binary(headers, "msmq-label") == fields.label.encode())
        if not headers.get("msmq-encrypted"):
            with refusing("it does not match its signature"):
                return signature.verify(fields, body)
        with refusing("it is not encrypted with AES"):
            wrapped = binary(headers, "msmq-dest-symm-key")
            key_size = AES_KEY_SIZES[int.from_bytes(wrapped[4:8], "little")]
        # These steps share one reason, because whoever can tell their failures apart can decrypt captured messages.
        with refusing("it is encrypted for another key, or does not match its signature"):
            cached = self._keys.get(fields.source)
            key = cached[1] if cached and cached[0] == wrapped else unwrap(self._private_key, wrapped, key_size)
            plaintext, is_padded = decrypt(key, body)
            # Verify first: a quicker answer to bad padding would be a padding oracle.
            message = signature.verify(fields, plaintext, ciphertext=body)
            require(is_padded)
        # Cache last, so that a forged message cannot displace a good key.
        self._cache(fields.source, wrapped, key)
        return message

    def _cache(self, source: UUID, wrapped: bytes, key: bytes) -> None:
        self._keys.pop(source, None)
        self._keys[source] = wrapped, key
        if len(self._keys) > MAX_CACHED_KEYS:
            del self._keys[next(iter(self._keys))]


def unwrap(private_key: RSAPrivateKey, wrapped: bytes, size: int) -> bytes:
    """Returns the AES key in a SIMPLEBLOB: a 12-byte header, then a little-endian RSA value."""
    # A bad RSA value yields a random key, and so fails later like any other message (RFC 3218 2.3.2).
    key = substitute = os.urandom(size)
    with suppress(ValueError):
        key = private_key.decrypt(wrapped[12 : 12 + private_key.key_size // 8][::-1], PKCS1v15())
    return key if len(key) == size else substitute


def decrypt(key: bytes, body: bytes) -> tuple[bytes, bool]:
    """Returns the plaintext, and whether its PKCS #7 padding was valid."""
    decryptor = Cipher(algorithms.AES(key), modes.CBC(bytes(16))).decryptor()
    padded = decryptor.update(body) + decryptor.finalize()
    count = (padded[-1] - 1) % 16 + 1
    return padded[:-count], compare_digest(padded[-count:], bytes([count]) * count)


class Signature:
    """The hashes that a sender has signed."""

    def __init__(self, signer: x509.Certificate, algorithm: hashes.HashAlgorithm, field: bytes) -> None:
        self._signer, self._algorithm = signer, algorithm
        self._digests: set[bytes] = set()
        key = public_key(signer)
        size = key.key_size // 8
        # The field may hold two signatures: 1.0 or four zero bytes, and then 2.0. The specification leaves open their
        # byte order, and whether the hash is wrapped in a DigestInfo.
        for value, order, wrapped_as in product({field[:size], field[-size:]}, [-1, 1], [algorithm, None]):
            with suppress(InvalidSignature):
                self._digests.add(key.recover_data_from_signature(value[::order], PKCS1v15(), wrapped_as))
        require(bool(self._digests))

    def verify(self, fields: "SignedFields", body: bytes, ciphertext: bytes | None = None) -> Verified:
        for signed_body in [body] if ciphertext is None else [body, ciphertext]:
            prefix = hashes.Hash(self._algorithm)
            prefix.update(fields.correlation_id + fields.app_specific + signed_body)
            for version, suffix in fields.suffixes():
                digest = prefix.copy()
                digest.update(suffix)
                if digest.finalize() in self._digests:
                    response, destination = fields.response.name, fields.destination.name if version == "2.0" else None
                    return Verified(
                        self._signer, version, fields.label, body, fields.correlation_id, response, destination
                    )
        raise ValueError


@dataclass(frozen=True)
class Queue:
    """A queue's format name, and the nine ways in which a signature may spell it.

    These are the name in upper and lower case, both again without the leading zeros of its number, the name without its
    NUL, the field of the packet without and with its padding, and the text of that field with and without its NUL.
    """

    name: str | None = None
    spellings: tuple[bytes, ...] = (b"",) * 9

    @staticmethod
    def direct(field: bytes, padding: bytes) -> "Queue":
        text = field[2:]
        name = to_wide("DIRECT=")[:-2] + text
        return Queue(from_wide(name), (*[name] * 4, name[:-2], field, field + padding, text, text[:-2]))

    @staticmethod
    def by_guid(kind: str, guid: bytes, number: int | None, field: bytes) -> "Queue":
        numbers = ["", ""] if number is None else [f"\\{number:08x}", f"\\{number:x}"]
        names = [f"{kind}={UUID(bytes_le=guid)}{digits}" for digits in numbers]
        texts = [to_wide(spelt) for name in names for spelt in [name.upper(), name]]
        return Queue(names[0], (*texts, texts[0][:-2], *[field] * 4))


class SignedFields:
    """The fields in msmq-signed-headers, which is a UserMessage packet without its content (2.2.20)."""

    def __init__(self, packet: bytes, extension: bytes) -> None:
        self._packet, self._extension = BytesIO(packet), extension
        # BaseHeader and UserHeader (2.2.19.1, 2.2.19.2).
        base_flags, source, target, flags = self._read("<2xH12x 16s16s12xI")
        self.source = UUID(bytes_le=source)
        self._hosts = {2: source, 3: target}
        self.destination = self._queue(flags >> 10 & 7)
        self.admin = self._queue(flags >> 13 & 7)
        self._is_response_admin = flags >> 16 & 7 == 1
        self.response = self.admin if self._is_response_admin else self._queue(flags >> 16 & 7)
        self._connector = self._take(16 if flags >> 22 & 1 else 0)
        # MessagePropertiesHeader (2.2.19.3).
        acks, label_length, message_class = self._read("<BB2s")
        self.correlation_id, body_type, self.app_specific = self._read("<20s4s4s24x")
        self._label = self._take(2 * label_length)
        self._align()
        self.label = from_wide(self._label) if self._label else ""
        delivery, priority, journal = flags >> 5 & 3, base_flags & 7, flags >> 8 & 3
        self._properties = source + bytes([delivery, priority, journal, acks & 15]) + message_class + body_type
        # The three lists of the MultiQueueFormatHeader (2.2.20.2).
        self._lists = [self._list() if flags >> 23 & 1 else b"" for _ in range(3)]

    def suffixes(self) -> Iterator[tuple[str, bytes]]:
        """Yields each version with the signed bytes after the body (2.5). A signature does not state its version."""
        # The specification leaves open whether NULs, padding, and absent or repeated fields are hashed.
        labels = [self._label, self._label[:-2]] if self._label else [b"", bytes(2)]
        connectors = [self._connector] if self._connector else [b"", bytes(16)]
        padded = [(queues, queues[:-2]) for queues in self._lists]
        lists = {*padded[0], *map(b"".join, product(*padded))}
        spellings = zip(self.response.spellings, self.admin.spellings, self.destination.spellings, strict=True)
        starts = [
            (label + signed_response + admin, destination)
            for response, admin, destination in dict.fromkeys(spellings)
            for label, signed_response in product(labels, [b"", response] if self._is_response_admin else [response])
        ]
        for (start, destination), connector in product(starts, connectors):
            yield "2.0", start + self._properties + connector + destination
        without_destination = dict.fromkeys(start for start, _ in starts)
        for start, connector, queues in product(without_destination, connectors, lists):
            yield "3.0", start + self._extension + queues + self._properties + connector
        # Last, so that the stronger of two signatures counts.
        for start in without_destination:
            yield "1.0", start

    def _queue(self, kind: int) -> Queue:
        if kind == 0:
            return Queue()
        if kind == 7:
            count = self._take(2)
            return Queue.direct(count + self._take(int.from_bytes(count, "little")), self._align())
        guid = self._take(16 if kind in (5, 6) else 0)
        if kind == 5:
            return Queue.by_guid("PUBLIC", guid, None, guid)
        # Kind 4 is on the host of the administration queue, which precedes it.
        host = self._hosts[4] = guid or self._hosts[kind]
        number = self._take(4)
        return Queue.by_guid("PRIVATE", host, int.from_bytes(number, "little"), guid + number)

    def _list(self) -> bytes:
        """Reads a list of queues with its padding."""
        return self._take(self._read("<I8x")[0] - 12) + self._align()

    def _read(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(layout, self._packet.read(struct.calcsize(layout)))

    def _take(self, size: int) -> bytes:
        field = self._packet.read(size)
        require(len(field) == size)
        return field

    def _align(self) -> bytes:
        """Reads up to the next multiple of four bytes."""
        return self._packet.read(-self._packet.tell() % 4)


def to_wide(text: str) -> bytes:
    return (text + "\0").encode("utf-16-le")


def from_wide(field: bytes) -> str:
    text, nul, rest = field.decode("utf-16-le", "replace").partition("\0")
    # Fields are hashed without their lengths, so text after a NUL could hide the next field.
    require(bool(nul) and not rest)
    return text


def binary(headers: Headers, name: str) -> bytes:
    """Returns a header as bytes. Depending on the client, it arrives as bytes, bytearray or str."""
    value = headers.get(name, b"")
    return value.encode() if isinstance(value, str) else bytes(memoryview(value))


def require(condition: bool) -> None:
    if not condition:
        raise ValueError


def public_key(certificate: x509.Certificate) -> RSAPublicKey:
    key = certificate.public_key()
    if not isinstance(key, RSAPublicKey):
        raise TypeError
    return key


def parse_certificate(data: bytes) -> x509.Certificate:
    parse = x509.load_pem_x509_certificate if b"-----BEGIN" in data else x509.load_der_x509_certificate
    certificate = parse(data)
    public_key(certificate)  # Report another kind of key now, instead of refusing every message.
    return certificate


def parse_private_key(data: bytes) -> RSAPrivateKey:
    key = load_pem_private_key(data, password=None)
    if not isinstance(key, RSAPrivateKey):
        raise TypeError
    return key


def load(path: str, parse: Callable[[bytes], T], expected: str) -> T:
    try:
        data = Path(path).read_bytes()
        if data.count(b"BEGIN CERTIFICATE") > 1:
            sys.exit(f"{path}: has several certificates; give each its own file")
        # Windows PowerShell writes UTF-16.
        return parse(data.decode("utf-16").encode() if data.startswith(b"\xff\xfe") else data)
    except OSError as error:
        sys.exit(f"{path}: {error.strerror}")
    except (TypeError, ValueError, UnsupportedAlgorithm):
        sys.exit(f"{path}: not {expected}")


def on_delivery(consumer: Consumer, refused: str, channel: Any, delivery: Any, properties: Any, body: bytes) -> None:
    try:
        message = consumer.open(properties.headers, body)
    except Refused as reason:
        # A reject would destroy the message unless its queue has a dead-letter exchange.
        properties.delivery_mode, properties.expiration, properties.user_id = 2, None, None
        channel.basic_publish("", refused, body, properties, mandatory=True)
        print(f"moved a message to {refused}: {reason}", flush=True)
    else:
        text = message.body.decode(errors="replace")
        print(f"signature {message.version}, label {message.label}, body {text}", flush=True)
    channel.basic_ack(delivery.delivery_tag)


def main() -> None:
    import pika  # The rest of this file works with any client.

    warnings.filterwarnings("ignore", "BlockingConnection is deprecated")  # Older versions lack its successor.
    if len(sys.argv) < 4:
        sys.exit("usage: consumer.py QUEUE PRIVATE_KEY TRUSTED_CERT...")
    queue, key_file, *certificate_files = sys.argv[1:]
    consumer = Consumer(
        load(key_file, parse_private_key, "an RSA private key (PEM, without a password)"),
        [load(path, parse_certificate, "an RSA certificate (PEM or DER)") for path in certificate_files],
    )
    uri = os.environ.get("RABBIT_URI", "amqp://guest:guest@127.0.0.1:5672/%2f")
    with suppress(KeyboardInterrupt), pika.BlockingConnection(pika.URLParameters(uri)) as connection:
        channel = connection.channel()
        refused = f"{queue}.refused"
        channel.queue_declare(refused, durable=True)
        channel.confirm_delivery()
        channel.basic_qos(prefetch_count=100)
        channel.basic_consume(queue, partial(on_delivery, consumer, refused))
        channel.start_consuming()


if __name__ == "__main__":
    main()
