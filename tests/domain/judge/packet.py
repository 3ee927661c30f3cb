"""The UserMessage packet (MS-MQMQ 2.2.20) and the bytes that each kind of signature covers (2.5)."""

from uuid import UUID

from wire import Reader

MALFORMED = "SESSION_CLOSED"  # MS-MQQB 3.1.5.1.3: a malformed packet gets no NACK.
NO_SENDER, SID_SENDER, QUEUE_MANAGER_SENDER = range(3)


def bits(value: int, first: int, count: int = 1) -> int:
    return (value >> first) & ((1 << count) - 1)


def terminated(text: str | None) -> bytes:
    return b"" if text is None else (text + "\0").encode("utf-16-le", "surrogatepass")


def sid_text(sid: bytes) -> str:
    reader = Reader(sid, MALFORMED, "MS-DTYP 2.4.2.2")
    revision, count, authority = reader.number(1), reader.number(1), int.from_bytes(reader.take(6), "big")
    reader.check(revision == 1 and count <= 15 and len(sid) == 8 + 4 * count, "SecurityID is not a SID")
    return f"S-1-{authority}" + "".join(f"-{reader.number()}" for _ in range(count))


class Packet:
    def __init__(self, data: bytes) -> None:
        self.sender_type, self.encrypted = NO_SENDER, False
        self.sender_id = self.session_key = self.signature = self.certificate = b""
        self.destinations = self.multi_queue_signature = b""
        reader = Reader(data, MALFORMED, "MS-MQMQ 2.2.19.1")
        self._base_header(reader)
        self._user_header(reader)
        if bits(self.user_flags, 20):
            reader.section = "MS-MQMQ 2.2.20.5"
            reader.check(self.delivery and not self.priority, "a transaction needs recoverable delivery, priority 0")
            reader.take(32 if bits(reader.number(), 0) else 16)
        if bits(self.user_flags, 19):
            self._security_header(reader)
        self._properties_header(reader)
        if bits(self.user_flags, 23):
            self._multi_queue_header(reader)

    def _base_header(self, reader: Reader) -> None:
        version, _, self.base_flags, magic, size, _ = (reader.number(n) for n in (1, 1, 2, 4, 4, 4))
        reader.check(version == 0x10 and magic == 0x524F494C and not bits(self.base_flags, 3), "not a UserMessage")
        session_header = 16 * bits(self.base_flags, 4)
        reader.check(size <= 0x400000 and len(reader.data) in (size, size + session_header), "wrong PacketSize")
        reader.data = reader.data[:size]
        self.priority = bits(self.base_flags, 0, 3)

    def _user_header(self, reader: Reader) -> None:
        reader.section = "MS-MQMQ 2.2.19.2"
        self.source, target = reader.guid(), reader.guid()
        reader.take(12)
        self.user_flags = reader.number()
        self.delivery = bits(self.user_flags, 5, 2)
        reader.check(self.delivery <= 1 and bits(self.user_flags, 21), "wrong DM or MP")
        destination, admin, response = (bits(self.user_flags, first, 3) for first in (10, 13, 16))
        reader.check(destination in (0, 3, 5, 7) and admin not in (1, 4), "wrong DQ or AQ")
        self.direct = destination == 7
        reader.check(not destination or self.direct == (target.int == 0), "QueueManagerAddress does not fit DQ")
        hosts = {2: self.source, 3: target}
        self.destination, _ = self._queue(reader, destination, hosts)
        self.admin, admin_host = self._queue(reader, admin, hosts)
        if admin_host:
            hosts[4] = admin_host
        self.response = self.admin if response == 1 else self._queue(reader, response, hosts)[0]
        # Reading: an absent ConnectorType has its default value, the null GUID (MS-MQDMPR 3.1.1.12).
        self.connector = reader.take(16) if bits(self.user_flags, 22) else bytes(16)

    @staticmethod
    def _queue(reader: Reader, kind: int, hosts: dict[int, UUID]) -> tuple[str | None, UUID | None]:
        """Read a queue's format name and, if it is private, its queue manager."""
        if kind == 0:
            return None, None
        if kind == 5:
            return f"PUBLIC={reader.guid()}", None
        if kind == 7:
            name = reader.text(reader.number(2))
            reader.align()
            return f"DIRECT={name}", None
        host = reader.guid() if kind == 6 else hosts.get(kind)
        reader.check(host, "RQ 4 needs a private administration queue")
        return f"PRIVATE={host}\\{reader.number():08x}", host

    def _security_header(self, reader: Reader) -> None:
        reader.section = "MS-MQMQ 2.2.20.6"
        flags, *sizes = (reader.number(n) for n in (2, 2, 2, 2, 4, 4))
        # Reading: AI is ignored, since the capture in MS-MQQB 4.1.7 carries a SID with that bit clear.
        self.sender_id, self.session_key, self.signature, self.certificate, provider = map(reader.padded, sizes)
        self.sender_type, self.encrypted = bits(flags, 0, 4), bool(bits(flags, 5))
        reader.check(any(sizes), "all five sizes are zero")
        reader.check(not bits(flags, 4) and not bits(flags, 8, 4), "AU or AS is set")
        reader.check(len(self.certificate) <= 0xFFFF, "SenderCert is too long")
        if self.sender_type != SID_SENDER:
            expected = {NO_SENDER: 0, QUEUE_MANAGER_SENDER: 16}.get(self.sender_type)
            reader.check(len(self.sender_id) == expected, "wrong ST or SenderIdSize")
        if bits(flags, 6):
            # Reading: MS-MQQB 3.1.7.1.5 has an encrypting sender name its provider whatever DE says.
            reader.check(self.encrypted or not provider, "DE is set, yet there is ProviderInfo")
        elif self.signature or provider:
            info = Reader(provider, MALFORMED, "MS-MQMQ 2.2.20.6, ProviderInfo with DE clear")
            info.take(4)
            info.check(info.text(len(provider) - 4), "the provider has no name")

    def _properties_header(self, reader: Reader) -> None:
        reader.section = "MS-MQMQ 2.2.19.3"
        self.acknowledgments, label_length = reader.number(1) & 0x0F, reader.number(1)
        self.message_class, self.correlation, self.body_type, self.tag = map(reader.take, (2, 20, 4, 4))
        size, allocated, self.privacy, self.hash, self.cipher, extension_size = (reader.number() for _ in range(6))
        reader.check(label_length <= 250, "the label is too long")
        reader.check(allocated >= size or not self.encrypted, "AllocationBodySize is less than the encrypted body")
        self.label = reader.text(2 * label_length) if label_length else None
        self.extension = reader.take(extension_size)
        # Reading: MessageSize counts the ciphertext, and any spare allocation is part of the packet.
        self.body = reader.padded(max(size, allocated))[:size]

    def _multi_queue_header(self, reader: Reader) -> None:
        reader.section = "MS-MQMQ 2.2.20.1"
        if bits(self.base_flags, 5):  # 2.2.20.8: skip the DebugHeader.
            reader.take(16 if bits(reader.number(), 0, 2) else 0)
        for _ in range(2 * bits(self.user_flags, 28)):  # 2.2.20.7: skip both halves of the SoapHeader.
            reader.take(4)
            reader.padded(2 * reader.number())
        # Reading: of the three FormatNameLists, the signature covers the destinations, as on the wire.
        lists = [reader.padded(reader.number() - 4)[8:] for _ in range(3)]
        self.destinations = lists[0]
        reader.check(bits(reader.number(), 0, 16) == 0x015E, "wrong MQFSignatureHeader.ID")
        self.multi_queue_signature = reader.take(reader.number())

    def signed_bytes(self, version: str, clear_body: bytes) -> bytes:
        # Reading: a queue's value is its format name with the terminator. The client signs before a packet exists
        # (MS-MQMP 2.2.3.2), and Microsoft's page "Passing Authenticated Messages" lists the format name properties.
        # The spelling is that of the page "Private Format Names". An absent label or queue adds nothing.
        common = self.correlation + self.tag + clear_body
        common += terminated(self.label) + terminated(self.response) + terminated(self.admin)
        flags = bytes([self.delivery, self.priority, bits(self.user_flags, 8, 2), self.acknowledgments])
        extra = self.source.bytes_le + flags + self.message_class + self.body_type + self.connector
        return {
            "1.0": common,  # 2.5.1
            "2.0": common + extra + terminated(self.destination),  # 2.5.2
            "3.0": common + self.extension + self.destinations + extra,  # 2.5.3
        }[version]
