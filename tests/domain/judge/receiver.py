"""The destination's security checks (MS-MQQB 3.1.5.8.3), for a queue that lets Everyone and anonymous send."""

import hashlib
import struct
import time

import active_directory as directory
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, RSAPublicKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.hashes import SHA512
from cryptography.hazmat.primitives.padding import PKCS7
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from packet import NO_SENDER, SID_SENDER, Packet, sid_text
from wire import Reader, Refusal, require

BAD_SIGNATURE = "MQMSG_CLASS_NACK_BAD_SIGNATURE"
BAD_ENCRYPTION = "MQMSG_CLASS_NACK_BAD_ENCRYPTION"
ACCESS_DENIED = "MQMSG_CLASS_NACK_ACCESS_DENIED"
AES_BITS = {0x660E: 128, 0x660F: 192, 0x6610: 256}
RC2, RC4, SHA_512 = 0x6602, 0x6801, 0x800E
EVERYONE, ANONYMOUS = "S-1-1-0", "S-1-5-7"


def receive(data: bytes, key: bytes | None) -> dict[str, str | None]:
    # Reading: the section's opening test leaves out direct format names, but 3.1.5.8.5 counts them as local.
    packet = Packet(data)
    sender = sid_text(packet.sender_id) if packet.sender_type == SID_SENDER else None
    require(packet.privacy in (0, 1, 3, 5) or packet.encrypted, BAD_SIGNATURE, "MS-MQMQ 2.2.19.3: unknown PrivacyLevel")
    require(packet.encrypted or not packet.privacy, BAD_ENCRYPTION, "MS-MQMQ 2.2.19.3: a PrivacyLevel without EB")
    # Reading: the section verifies first, but the sender signs before it encrypts (3.1.7.1).
    body = decrypt(packet, key) if packet.encrypted else packet.body
    version = verify(packet, body) if packet.signature or packet.multi_queue_signature else None
    if version and packet.sender_type != NO_SENDER:
        check_identity(packet)
    # Reading: Everyone (ST 2) and anonymous (ST 0) need no account. Nor does an unsigned message to a direct name:
    # senders attach a SID by default, and such messages must reach a workgroup (MS-MQMQ 2.1.2).
    if sender not in (None, EVERYONE, ANONYMOUS) and (version or not packet.direct):
        check_token(packet.sender_id)
    return {
        "signature": version,
        "hash": "SHA-512" if version else None,
        "sender": sender,
        "cipher": f"AES-{AES_BITS[packet.cipher]}" if packet.encrypted else None,
        "label": packet.label or "",
        "body": body.hex(),
    }


def decrypt(packet: Packet, pem: bytes | None) -> bytes:
    if packet.privacy in (1, 3) and packet.cipher in (RC2, RC4):
        raise SystemExit("the judge does not implement RC2 or RC4")
    reason = f"MS-MQMQ 2.2.19.3: EB with PrivacyLevel {packet.privacy} and EncryptionAlgorithm {packet.cipher:#x}"
    require(packet.privacy == 5 and packet.cipher in AES_BITS, BAD_ENCRYPTION, reason)
    if pem is None:
        raise Refusal(BAD_ENCRYPTION, "MS-MQQB 3.1.5.8.3: the machine has no private key")
    key = load_pem_private_key(pem, None)
    if not isinstance(key, RSAPrivateKey):
        raise SystemExit("--key is not an RSA key")
    blob = Reader(packet.session_key, BAD_ENCRYPTION, "MS-MQQB 2.4.2")
    blob.check(blob.take(12) == struct.pack("<BBHII", 1, 2, 0, packet.cipher, 0xA400), "wrong SIMPLEBLOB header")
    try:
        # Reading: encryptedKey is as long as the modulus; 256 bytes would exclude the 1024-bit keys of 3.1.7.1.5.
        secret = key.decrypt(packet.session_key[12:][::-1], PKCS1v15())
        blob.check(8 * len(secret) == AES_BITS[packet.cipher], "the session key has the wrong size")
        # MS-MQMQ 2.2.19.3: a zero IV and PKCS #5 padding.
        cipher, unpadder = Cipher(algorithms.AES(secret), modes.CBC(bytes(16))).decryptor(), PKCS7(128).unpadder()
        return bytes(unpadder.update(cipher.update(packet.body) + cipher.finalize()) + unpadder.finalize())
    except ValueError as error:
        raise Refusal(BAD_ENCRYPTION, f"MS-MQQB 3.1.5.8.3: cannot decrypt: {error}") from error


def verify(packet: Packet, body: bytes) -> str:
    """Return the signature's version. No step checks the certificate's issuer or dates."""
    require(packet.hash == SHA_512, BAD_SIGNATURE, f"MS-MQQB note 1: hash {packet.hash:#x} is not accepted by default")
    try:
        key = x509.load_der_x509_certificate(packet.certificate).public_key()
    except (ValueError, x509.InvalidVersion, UnsupportedAlgorithm) as error:
        raise Refusal(BAD_SIGNATURE, "MS-MQMQ 2.2.20.6: SenderCert is not an X.509 certificate") from error
    if not isinstance(key, RSAPublicKey):
        raise Refusal(BAD_SIGNATURE, "MS-MQMQ 2.2.20.6: SenderCert has no RSA key")
    # Reading: PKCS #1 v1.5 and little-endian, like the protocol's other RSA values (2.4).
    signature = (packet.signature or packet.multi_queue_signature)[::-1]
    # Reading: MS-MQMQ 2.2.20.6 puts 3.0 in the SecurityHeader, but neither 3.1.7.1.4 nor 3.1.5.8.3 does.
    versions = ("2.0", "1.0") if packet.signature else ("3.0",)
    for version in versions:
        try:
            key.verify(signature, packet.signed_bytes(version, body), PKCS1v15(), SHA512())
        except InvalidSignature:
            continue
        return version
    raise Refusal(BAD_SIGNATURE, f"MS-MQQB 3.1.5.8.3: not a valid {' or '.join(versions)} signature (MS-MQMQ 2.5)")


def check_identity(packet: Packet) -> None:
    """The certificate must be registered for the sender."""
    # Reading: MS-MQMQ 2.2.20.6 lets a queue manager sign, but this step looks up every sender id as a user's SID.
    require(packet.sender_type == SID_SENDER, BAD_SIGNATURE, "MS-MQQB 3.1.5.8.3: no user has a GUID as its SID")
    account = directory.user(packet.sender_id, BAD_SIGNATURE)
    reader = Reader(account.value("mSMQSignCertificates") or bytes(4), BAD_SIGNATURE, "MS-MQMQ 2.2.22")
    for _ in range(reader.number()):
        digest, _identifier, certificate = reader.take(16), reader.guid(), reader.take(reader.number())
        if certificate == packet.certificate:
            # Reading: no step uses the digests, but a registration that breaks their rules is malformed.
            reader.check(digest == hashlib.md5(certificate).digest(), "Digest is not the certificate's MD5")
            require(digest in account.values("mSMQDigests"), BAD_SIGNATURE, "MS-MQDSSM 3.1.6.7.6.4: not in mSMQDigests")
            return
    raise Refusal(BAD_SIGNATURE, f"MS-MQQB 3.1.5.8.3: the certificate is not registered for {account.dn}")


def check_token(sid: bytes) -> None:
    """The token comes from S4U2self. Without one, access is denied whatever the queue allows."""
    account = directory.user(sid, ACCESS_DENIED)
    now = (time.time() + 11_644_473_600) * 10**7  # As a FILETIME.
    # MS-SAMR 2.2.6.5: one bit for each hour, from Sunday.
    hours = int.from_bytes(account.value("logonHours") or b"\xff" * 21, "little")
    today = time.gmtime()
    hour = (today.tm_wday + 1) % 7 * 24 + today.tm_hour
    # Reading: MS-SFU is silent on the account's state, so the KDC's default policy for any ticket applies.
    for state, revoked in (
        ("disabled", account.number("userAccountControl") & 0x2),
        ("expired", 0 < account.number("accountExpires") < now),
        ("locked out", account.number("msDS-User-Account-Control-Computed") & 0x10),
        ("outside its logon hours", not hours >> hour & 1),
    ):
        require(not revoked, ACCESS_DENIED, f"MS-MQQB 3.1.5.8.3, MS-KILE 3.3.5.7.1: no token, {account.dn} is {state}")
