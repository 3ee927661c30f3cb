"""Decrypts and verifies the messages of a transparent route. Section numbers refer to MS-MQMQ."""

import os
import struct
import sys
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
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
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

AES_KEY_SIZES = {0x660E: 16, 0x660F: 24, 0x6610: 32}
HASHES = {0x8004: hashes.SHA1(), 0x800C: hashes.SHA256(), 0x800E: hashes.SHA512()}
MAX_CACHED_KEYS = 1000

Headers = Mapping[str, Any]
T = TypeVar("T")


class Refused(Exception):
    """Has no reason, because a sender who can tell failures apart can decrypt captured messages."""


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
        with suppress(LookupError, TypeError, ValueError, struct.error):
            return self._open(headers or {}, body)
        raise Refused

    def _open(self, headers: Headers, body: bytes) -> Verified:
        signer = self._trusted[binary(headers, "msmq-sender-cert")]
        fields = SignedFields(binary(headers, "msmq-signed-headers"))
        require(binary(headers, "msmq-label") == fields.label.encode())
        if not headers.get("msmq-encrypted"):
            return verify(signer, headers, fields, body)
        wrapped = binary(headers, "msmq-dest-symm-key")
        cached = self._keys.get(fields.source)
        key = cached[1] if cached and cached[0] == wrapped else unwrap(self._private_key, wrapped)
        plaintext, is_padded = decrypt(key, body)
        # Verify first: a quicker answer to bad padding would be a padding oracle.
        message = verify(signer, headers, fields, plaintext)
        require(is_padded)
        # Cache last, so that a forged message cannot displace a good key.
        self._cache(fields.source, wrapped, key)
        return message

    def _cache(self, source: UUID, wrapped: bytes, key: bytes) -> None:
        self._keys.pop(source, None)
        self._keys[source] = wrapped, key
        if len(self._keys) > MAX_CACHED_KEYS:
            del self._keys[next(iter(self._keys))]


def unwrap(private_key: RSAPrivateKey, wrapped: bytes) -> bytes:
    """Returns the AES key in a SIMPLEBLOB: a 12-byte header, then a little-endian RSA value."""
    size = AES_KEY_SIZES[int.from_bytes(wrapped[4:8], "little")]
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


def verify(signer: x509.Certificate, headers: Headers, fields: "SignedFields", body: bytes) -> Verified:
    key = public_key(signer)
    algorithm = HASHES[headers["msmq-hash-alg"]]
    # The field may hold two signatures: 1.0 or four zero bytes, and then 2.0. Each is little-endian.
    value = binary(headers, "msmq-signature")[::-1]
    size = key.key_size // 8
    signatures = {value[:size], value[-size:]}
    prefix = hashes.Hash(algorithm)
    prefix.update(fields.correlation_id + fields.app_specific + body)
    for (version, suffix), signature in product(fields.suffixes(binary(headers, "msmq-extension")), signatures):
        digest = prefix.copy()
        digest.update(suffix)
        with suppress(InvalidSignature):
            key.verify(signature, digest.finalize(), PKCS1v15(), Prehashed(algorithm))
            destination = fields.destination if version == "2.0" else None
            return Verified(signer, version, fields.label, body, fields.correlation_id, fields.response, destination)
    raise ValueError


class SignedFields:
    """The fields in msmq-signed-headers, which is a UserMessage packet without its content (2.2.20)."""

    def __init__(self, packet: bytes) -> None:
        self._packet = BytesIO(packet)
        # BaseHeader and UserHeader (2.2.19.1, 2.2.19.2).
        base_flags, source, target, flags = self._read("<2xH12x 16s16s12xI")
        self.source = UUID(bytes_le=source)
        self._hosts = {2: source, 3: target}
        self.destination = self._queue(flags >> 10 & 7)
        self.admin = self._queue(flags >> 13 & 7)
        self.response = self.admin if flags >> 16 & 7 == 1 else self._queue(flags >> 16 & 7)
        self._connector = self._take(16 if flags >> 22 & 1 else 0)
        # MessagePropertiesHeader (2.2.19.3).
        acks, label_length, message_class = self._read("<BB2s")
        self.correlation_id, body_type, self.app_specific = self._read("<20s4s4s24x")
        self._label = self._take(2 * label_length)
        self.label = from_wide(self._label) if self._label else ""
        delivery, priority, journal = flags >> 5 & 3, base_flags & 7, flags >> 8 & 3
        self._properties = source + bytes([delivery, priority, journal, acks & 15]) + message_class + body_type
        # The first list of the MultiQueueFormatHeader (2.2.20.2).
        self._destinations = self._take(self._read("<I8x")[0] - 12) if flags >> 23 & 1 else b""

    def suffixes(self, extension: bytes) -> Iterator[tuple[str, bytes]]:
        """Yields each version with the signed bytes after the body (2.5). A signature does not state its version."""
        # The specification leaves open how GUIDs are spelt, and whether absent fields and alignment are hashed.
        labels = [self._label] if self._label else [b"", bytes(2)]
        connectors = [self._connector] if self._connector else [b"", bytes(16)]
        lists = {self._destinations, self._destinations[:-2]}
        starts = [
            (label + queue_bytes(self.response, upper) + queue_bytes(self.admin, upper), upper)
            for label, upper in product(labels, [False, True])
        ]
        for (start, upper), connector in product(starts, connectors):
            yield "2.0", start + self._properties + connector + queue_bytes(self.destination, upper)
            for destinations in lists:
                yield "3.0", start + extension + destinations + self._properties + connector
        # Last, so that the stronger of two signatures counts.
        for start, _ in starts:
            yield "1.0", start

    def _queue(self, kind: int) -> str | None:
        if kind == 0:
            return None
        if kind == 5:
            return f"PUBLIC={UUID(bytes_le=self._take(16))}"
        if kind == 7:
            return "DIRECT=" + from_wide(self._take(self._read("<H")[0]))
        # Kind 4 is on the host of the administration queue, which precedes it.
        host = self._hosts[4] = self._take(16) if kind == 6 else self._hosts[kind]
        return f"PRIVATE={UUID(bytes_le=host)}\\{self._read('<I')[0]:08x}"

    def _read(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(layout, self._packet.read(struct.calcsize(layout)))

    def _take(self, size: int) -> bytes:
        """Reads a field, and skips to the next multiple of four bytes."""
        field = self._packet.read(size)
        require(len(field) == size)
        self._packet.read(-self._packet.tell() % 4)
        return field


def queue_bytes(name: str | None, upper: bool) -> bytes:
    if name is None:
        return b""
    spelt = name.upper() if upper and not name.startswith("DIRECT=") else name
    return (spelt + "\0").encode("utf-16-le")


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


def on_delivery(consumer: Consumer, channel: Any, delivery: Any, properties: Any, body: bytes) -> None:
    try:
        message = consumer.open(properties.headers, body)
    except Refused:
        print("refused a message", flush=True)
        channel.basic_reject(delivery.delivery_tag, requeue=False)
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
        channel.basic_qos(prefetch_count=100)
        channel.basic_consume(queue, partial(on_delivery, consumer))
        channel.start_consuming()


if __name__ == "__main__":
    main()
