"""The read-only controllers of an imitated forest, which answer only what MS-ADTS promises. Samba has no child domains.

Arguments: the servers' certificate and key, the users' certificate, the machines' mSMQEncryptKey, and the numbers of
the controllers that run. Number 9 is a server outside the forest, and number 12 has the cipher suites of Server 2012 R2.
Further arguments close a port on all of them, as in ":3269", or withhold a right of schema.py. Each login prints its
server's address. The program ends when its input closes.
"""

import contextlib
import socket
import ssl
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import objects
from ber import Element, encode, parse, read
from schema import RIGHTS
from searches import View, matches

BIND, SEARCH, START_TLS = 0x60, 0x63, 0x77
EXTENDED_DN = b"1.2.840.113556.1.4.529"


def result(tag: int, code: int = 0, referral: bytes = b"") -> bytes:
    return encode(tag, bytes([0x0A, 1, code, 4, 0, 4, 0]), referral)


def url(dn: str) -> bytes:
    return encode(4, f"ldaps://127.0.0.9/{dn}".encode())


def search(view: View, request: list[Element], with_sids: bool) -> Iterator[bytes]:
    base = request[0][1].decode().lower()
    scope = request[1][1][0]
    entries = view.entries(base, scope)
    if entries is None:
        yield result(0x65, 10, encode(0xA3, url(base)))
        return
    for dn, attributes in entries.items():
        if not matches(request[6], attributes):
            continue
        shown = []
        for _, name in parse(request[7][1]):
            values = attributes.get(name.decode().lower(), [])
            if with_sids and values and name == b"nCName":  # MS-ADTS 3.1.1.3.4.1.5
                n = objects.DOMAINS.get(values[0].decode())
                values = [b"<GUID=0>;" + (f"<SID=S-1-5-21-{n}-{n}-{n}>;".encode() if n else b"") + values[0]]
            if values:
                shown.append(encode(0x30, encode(4, name), encode(0x31, *(encode(4, it) for it in values))))
        yield encode(0x64, encode(4, dn.encode()), encode(0x30, *shown))
    yield from (encode(0x73, url(it)) for it in view.references(base, scope))
    yield result(0x65)


def serve(stream: socket.socket, tls: ssl.SSLContext, view: View) -> None:
    address, port = stream.getsockname()
    # A client may refuse the certificate, or leave at any time.
    with contextlib.suppress(OSError):
        if port in (636, 3269):
            stream = tls.wrap_socket(stream, server_side=True)
        incoming = stream.makefile("rb")
        while message := read(incoming.read):
            (_, number), (operation, request), *_ = parse(message[1])
            if operation == BIND:
                print(f"{address}\n", end="", flush=True)
            if operation == SEARCH:
                answers = list(search(view, parse(request), EXTENDED_DN in message[1]))
            else:
                answers = [result(operation + 1, 0 if operation in (BIND, START_TLS) else 53)]
            stream.sendall(b"".join(encode(0x30, bytes([2, len(number)]), number, it) for it in answers))
            if operation == START_TLS:
                stream = tls.wrap_socket(stream, server_side=True)
                incoming = stream.makefile("rb")


def accept(listener: socket.socket, tls: ssl.SSLContext, view: View) -> None:
    while True:
        threading.Thread(target=serve, args=(listener.accept()[0], tls, view), daemon=True).start()


def main() -> None:
    certificate, key, users_certificate, keys, *rest = sys.argv[1:]
    objects.create(Path(users_certificate).read_bytes(), Path(keys).read_bytes())
    unreadable = frozenset().union(*(RIGHTS[it] for it in rest if it.startswith("Read")))
    domains = {number: domain for domain, number in objects.DOMAINS.items()}
    for number in (int(it) for it in rest if it.isdigit()):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, key)
        if number == 12:
            tls.maximum_version = ssl.TLSVersion.TLSv1_2
            tls.set_ciphers("ECDHE-RSA-AES256-SHA384:ECDHE-RSA-AES128-SHA256:AES256-GCM-SHA384")
        for port in (it for it in (389, 636, 3268, 3269) if f":{it}" not in rest):
            listener = socket.create_server((f"127.0.0.{number}", port))
            view = View(domains.get(number, ""), port in (3268, 3269), unreadable)
            threading.Thread(target=accept, args=(listener, tls, view), daemon=True).start()
    print("ready", flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    main()
