"""Encrypts a message for a Windows machine, optionally signs it, and publishes it to a transparent route."""

import os
import struct
import sys
import warnings
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar
from uuid import uuid4

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, RSAPublicKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.hashes import SHA512
from cryptography.hazmat.primitives.padding import PKCS7

CALG_AES_256 = 0x6610
CALG_RSA_KEYX = 0xA400
CALG_SHA_512 = 0x800E
PRIVACY_LEVEL_AES = 5
# Type, version, reserved, the key's algorithm, and the algorithm that wraps it (MS-MQQB 2.4.2).
SIMPLEBLOB_HEADER = struct.pack("<BBHII", 1, 2, 0, CALG_AES_256, CALG_RSA_KEYX)
AES_PROVIDER = {"msmq-provider-type": 24, "msmq-provider-name": "Microsoft Enhanced RSA and AES Cryptographic Provider"}

Headers = dict[str, Any]
T = TypeVar("T")


@dataclass(frozen=True)
class Signer:
    key: RSAPrivateKey
    certificate: x509.Certificate
    sid: str | None = None  # The account for which the certificate is registered.


def seal(
    machine_key: RSAPublicKey, label: str, body: bytes, signer: Signer | None = None, binary: type = bytes
) -> tuple[Headers, bytes]:
    """Returns the headers and the body to publish. aio-pika needs binary=bytearray."""
    # MSMQ's IV is always zero, so only a new key hides that two bodies begin alike.
    key = os.urandom(32)
    headers: Headers = {
        "msmq-label": label,
        "msmq-encrypted": True,
        "msmq-privacy-level": PRIVACY_LEVEL_AES,
        "msmq-encryption-alg": CALG_AES_256,
        # MSMQ's RSA values are little-endian.
        "msmq-dest-symm-key": binary(SIMPLEBLOB_HEADER + machine_key.encrypt(key, PKCS1v15())[::-1]),
    }
    # A message with a signature of the default provider names no provider (MS-MQMQ 2.2.20.6).
    headers |= sign(signer, label, body, binary) if signer else AES_PROVIDER
    return headers, encrypt(key, body)


def sign(signer: Signer, label: str, body: bytes, binary: type) -> Headers:
    """Makes a 1.0 signature (MS-MQMQ 2.5.1), because later versions cover fields that the bridge chooses."""
    correlation_id, app_specific = bytes(20), bytes(4)
    # The format names of a response queue and an administration queue would follow, encoded like the label.
    signed = correlation_id + app_specific + body + (label + "\0").encode("utf-16-le")
    headers = {
        "msmq-signature": binary(signer.key.sign(signed, PKCS1v15(), SHA512())[::-1]),
        "msmq-signature-version": "1.0",
        "msmq-hash-alg": CALG_SHA_512,
        "msmq-sender-cert": binary(signer.certificate.public_bytes(serialization.Encoding.DER)),
    }
    if signer.sid:
        headers["msmq-sender-id"] = signer.sid
    return headers


def encrypt(key: bytes, body: bytes) -> bytes:
    padder = PKCS7(128).padder()
    encryptor = Cipher(algorithms.AES(key), modes.CBC(bytes(16))).encryptor()
    return bytes(encryptor.update(padder.update(body) + padder.finalize()) + encryptor.finalize())


def parse_public_key(data: bytes) -> RSAPublicKey:
    key = serialization.load_pem_public_key(data)
    if not isinstance(key, RSAPublicKey):
        raise TypeError
    return key


def parse_private_key(data: bytes) -> RSAPrivateKey:
    key = serialization.load_pem_private_key(data, password=None)
    if not isinstance(key, RSAPrivateKey):
        raise TypeError
    return key


def parse_certificate(data: bytes) -> x509.Certificate:
    return x509.load_pem_x509_certificate(data) if b"-----BEGIN" in data else x509.load_der_x509_certificate(data)


def load(path: str, parse: Callable[[bytes], T], expected: str) -> T:
    try:
        data = Path(path).read_bytes()
        # Windows PowerShell writes UTF-16.
        return parse(data.decode("utf-16").encode() if data.startswith(b"\xff\xfe") else data)
    except OSError as error:
        sys.exit(f"{path}: {error.strerror}")
    except (TypeError, ValueError, UnsupportedAlgorithm):
        sys.exit(f"{path}: not {expected}")


def load_signer(key_file: str, certificate_file: str, sid: str | None = None) -> Signer:
    key = load(key_file, parse_private_key, "an RSA private key (PEM, without a password)")
    certificate = load(certificate_file, parse_certificate, "a certificate (PEM or DER)")
    certified = certificate.public_key()
    if not isinstance(certified, RSAPublicKey) or certified.public_numbers() != key.public_key().public_numbers():
        sys.exit(f"{certificate_file}: not a certificate for {key_file}")
    return Signer(key, certificate, sid)


def main() -> None:
    import pika  # The rest of this file works with any client.

    warnings.filterwarnings("ignore", "BlockingConnection is deprecated")  # Older versions lack its successor.
    if len(sys.argv) not in (5, 7, 8):
        sys.exit("usage: publisher.py QUEUE MACHINE_PUBLIC_KEY LABEL TEXT [SIGNING_KEY CERT [SID]]")
    queue, key_file, label, text, *signing = sys.argv[1:]
    machine_key = load(key_file, parse_public_key, "an RSA public key (PEM)")
    headers, body = seal(machine_key, label, text.encode(), load_signer(*signing) if signing else None)
    properties = pika.BasicProperties(
        headers=headers,
        delivery_mode=2,  # becomes a recoverable message
        message_id=str(uuid4()),  # lets the bridge recognise a redelivery
    )
    uri = os.environ.get("RABBIT_URI", "amqp://guest:guest@127.0.0.1:5672/%2f")
    with pika.BlockingConnection(pika.URLParameters(uri)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        try:
            channel.basic_publish("", queue, body, properties, mandatory=True)
        except pika.exceptions.UnroutableError:
            sys.exit(f"{queue}: no such queue")


if __name__ == "__main__":
    main()
