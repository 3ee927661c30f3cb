"""How a sender finds a public queue, the host to connect to, and the key for privacy level Advanced (AES)."""

import re
from uuid import UUID

import active_directory as directory
from active_directory import Entry
from wire import Reader, Refusal, require

NOT_FOUND = "MQ_ERROR_QUEUE_NOT_FOUND"
NO_ROUTE = "NeedValidation"  # MS-MQQB 3.1.5.2.1: the state in which the outgoing queue waits.
NO_KEY = "CertificateValidationFailure"  # MS-MQQB 3.1.7.1.5.1: the status logged when the message is dropped.
AES_PROVIDER = "Microsoft Enhanced RSA and AES Cryptographic Provider"
PUBLIC_KEY_HEADER = bytes.fromhex("06020000 00a40000") + b"RSA1"


def lookup(name: str) -> dict[str, str]:
    require(directory.in_domain(), "MQ_ERROR_NO_DS", "MS-MQQB 3.1.7.4: a workgroup machine has no directory")
    queue = find_queue(name)
    queue.need(directory.NO_DEFAULT, NOT_FOUND, "3.1.6.11.2")
    require(queue.number("mSMQPrivacyLevel") in (0, 1, 2), NOT_FOUND, "MS-MQDSSM 3.1.6.11.2.3: wrong mSMQPrivacyLevel")
    # Reading: MS-MQQB 3.1.7.4 takes the host and GUID from the queue; they can only be those of its parent.
    manager = directory.read("mSMQConfiguration", queue.parent, NO_ROUTE)
    return {
        "queue": queue.guid,
        "queue_manager": manager.guid,
        "host": next_hop(manager).value("dNSHostName").decode(),
        "provider": AES_PROVIDER,
        "cipher": "AES-256",  # MS-MQQB 3.1.3.1: PreferredAdvancedAlgorithm.
        # Reading: MS-MQQB 3.1.7.1.5 uses the next hop's key, but only the destination decrypts.
        "modulus": f"{exchange_modulus(manager):x}",
    }


def find_queue(name: str) -> Entry:
    if name.upper().startswith("PUBLIC="):
        valid = re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", name[7:].lower())
        require(valid, "MQ_ERROR_ILLEGAL_FORMATNAME", "MS-MQMQ 2.1.3: not a GUID")
        return directory.find("mSMQQueue", "objectGUID", UUID(name[7:]).bytes_le, NOT_FOUND)
    host, _, queue = name.partition("\\")
    # Reading: the grammar stops at printable ASCII, but MS-MQDSSM 2.2.5 has Unicode names.
    valid = re.fullmatch(r'[^\\;+,"\x00-\x1f]{1,124}', queue)
    require(host and valid, "MQ_ERROR_ILLEGAL_QUEUE_PATHNAME", "MS-MQMQ 2.1.1: not the path name of a public queue")
    # Reading: no filter maps a path name (MS-MQDSSM 3.1.6.4.2.2), so follow the names of 2.2.1, except that the
    # computer may be in any container and may be given by its DNS name (3.1.6.11.2.2).
    computer = directory.find("computer", "dNSHostName" if "." in host else "cn", host, NOT_FOUND)
    return directory.find("mSMQQueue", "cn", common_name(queue), NOT_FOUND, f"CN=msmq,{computer.dn}")


def common_name(queue: str) -> str:
    """MS-MQDSSM 3.1.6.1.2.5: a long name is cut short and ends in a hash."""
    # Reading: the backslashes count in the length and the hash, but as DN escapes they are not part of cn.
    escaped = re.sub(r"[/#><=]", r"\\\g<0>", queue)
    if len(escaped) <= 63:
        return queue
    crc = 0
    for byte in escaped.lower().encode("utf-16-be"):  # The table in 2.2.5 is that of this reflected CRC.
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x9B619023 if crc & 1 else 0)
    return escaped[:55].replace("\\", "") + f"-{crc:08x}"


def next_hop(manager: Entry) -> Entry:
    """MS-MQQB 3.1.7.5: the computer to connect to, from a sender with no routing server of its own."""
    computer = directory.computer_of(manager, NO_ROUTE)
    # The two must share a site. The sender's is not given, so any site that exists will do.
    shared = directory.sites().intersection(manager.values("mSMQSites"))
    require(shared, NO_ROUTE, f"MS-MQBR 3.1.5.1: mSMQSites of {manager.dn} names no existing site")
    for dn in manager.values("mSMQInRoutingServers"):
        if routers := directory.search(dn.decode(), "base", "(objectClass=mSMQConfiguration)"):
            return directory.computer_of(routers[0], NO_ROUTE)
    return computer


def exchange_modulus(manager: Entry) -> int:
    """MS-MQQB 3.1.7.1.5: the AES provider's key. The other two keys and the key sizes are only a SHOULD."""
    reader = Reader(manager.value("mSMQEncryptKey"), NO_KEY, "MS-MQMQ 2.2.2")
    require(reader.data, NO_KEY, f"MS-MQQB 3.1.7.1.5: {manager.dn} has no mSMQEncryptKey")
    reader.check(reader.number() == len(reader.data), "ulLen is not the size of mSMQEncryptKey")
    for _ in range(reader.number()):  # Reading: no padding is specified between the keys, so there is none.
        key_size, name_size, provider_type = reader.number(), reader.number(), reader.number()
        provider, key = reader.text(name_size), Reader(reader.take(key_size), NO_KEY, "MS-MQMQ 2.2.1")
        if provider == AES_PROVIDER:
            key.check(provider_type == 0x18, "the AES provider's type is not PROV_RSA_AES")
            key.check(key.take(12) == PUBLIC_KEY_HEADER, "aBuf is not an RSA key exchange blob")
            bit_length, exponent, modulus = key.number(), key.number(), key.number(key_size - 20)
            key.check(bit_length == 8 * (key_size - 20), "bitLen is not the size of the modulus")
            key.check(1 < exponent < modulus and exponent % 2 and modulus % 2, "not an RSA public key")
            return modulus
    raise Refusal(NO_KEY, "MS-MQQB 3.1.7.1.5: mSMQEncryptKey has no key for the AES provider")
