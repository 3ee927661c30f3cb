"""Serves MS-MQRR on loopback through Scapy's DCE/RPC server, until standard input ends.

Arguments: the mapper's port, the RPC port, and a user name and password unless readers are anonymous.
Each line of input is a JSON command, and gets one line of JSON in reply. Packets are in base64.

    {"create": QUEUE}                  creates a queue
    {"push": QUEUE, "packet": PACKET}  appends a message
    {"remaining": QUEUE}               lists the packets that have not been deleted
    {"calls": true}                    lists the calls so far, with their arguments as Scapy decoded them

Scapy does the PDUs, NDR, NTLM, sealing and the mapper. The queues are ours; they ignore priorities, and locks do not
expire.
"""

import base64
import itertools
import json
import socket
import sys
import threading
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from importlib import import_module
from typing import Any

from scapy.config import conf

conf.route_autoload = conf.route6_autoload = False
conf.exts.load("scapy-rpc")
# Scapy reads the settings above while these are imported.
rpc = import_module("scapy.layers.dcerpc")
rpcserver = import_module("scapy.layers.msrpce.rpcserver")
mqrr = import_module("scapy.layers.msrpce.raw.ms_mqrr")
ntlm = import_module("scapy.layers.ntlm")

LOOPBACK = "127.0.0.1"
RECEIVE_ACCESS = 1
ACTION_RECEIVE = 0
SUFFIXES = {0x81: ";journal", 0x82: ";deadletter", 0x83: ";deadxact"}
RR_ACK = 2
ACCESS_DENIED = 5
QUEUE_NOT_FOUND = 0xC00E0003
INVALID_PARAMETER = 0xC00E0006
SHARING_VIOLATION = 0xC00E0009
IO_TIMEOUT = 0xC00E001B
CONTEXT_MISMATCH = 0x1C00001A


class OpenAnswer(rpc.NDRPacket):  # type: ignore[misc, name-defined]
    """scapy-rpc appends a status, but R_OpenQueue returns void."""

    fields_desc = mqrr.R_OpenQueue_Response.fields_desc[:-1]


def start_answer_fields() -> list[Any]:
    *numbers, _, status = mqrr.R_StartReceive_Response.fields_desc
    return [
        *numbers,
        rpc.NDRFullPointerField(rpc.NDRConfPacketListField("ppPacketSections", [], mqrr.SectionBuffer)),
        status,
    ]


class StartAnswer(rpc.NDRPacket):  # type: ignore[misc, name-defined]
    """scapy-rpc writes an array of pointers, but the IDL has a pointer to an array."""

    fields_desc = start_answer_fields()


@dataclass(eq=False)
class Message:
    packet: bytes
    lookup_id: int
    arrived: int


@dataclass(eq=False)
class Handle:
    queue: "Queue"
    receives: bool
    is_exclusive: bool
    locks: dict[int, Message] = field(default_factory=dict)
    # The lookup id of the last message that each cursor has returned.
    cursors: dict[int, int] = field(default_factory=dict)


@dataclass
class Queue:
    messages: list[Message] = field(default_factory=list)
    handles: list[Handle] = field(default_factory=list)

    def first_free(self, after: int) -> Message | None:
        locked = {message for handle in self.handles for message in handle.locks.values()}
        return next((it for it in self.messages if it not in locked and it.lookup_id > after), None)


class Machine:
    """What all connections share. `changed` guards it."""

    def __init__(self) -> None:
        self.changed = threading.Condition()
        self.queues: dict[str, Queue] = {}
        self.calls: list[dict[str, Any]] = []
        self.lookup_ids = itertools.count(1)

    def obey(self, command: dict[str, Any]) -> Any:
        with self.changed:
            if "create" in command:
                self.queues.setdefault(command["create"].lower(), Queue())
            elif "push" in command:
                message = Message(base64.b64decode(command["packet"]), next(self.lookup_ids), int(time.time()))
                self.queues[command["push"].lower()].messages.append(message)
                self.changed.notify_all()
            elif "remaining" in command:
                messages = self.queues[command["remaining"].lower()].messages
                return [base64.b64encode(message.packet).decode() for message in messages]
            else:
                return list(self.calls)
        return None


class RemoteRead(rpcserver.DCERPC_Server):  # type: ignore[misc, name-defined]
    """One connection to the RPC port."""

    def __init__(self, machine: Machine, **options: Any) -> None:
        super().__init__(**options)
        self.machine = machine
        self.handles: dict[bytes, Handle] = {}

    def make_reply(self, pdu: Any) -> Any:
        # Scapy's own `min_auth_level` raises an exception at an anonymous bind.
        is_sealed = self.authenticated and self.session.auth_level == rpc.RPC_C_AUTHN_LEVEL.PKT_PRIVACY
        if self.session.ssp is not None and not is_sealed:
            raise rpcserver.DCERPC_Fault(ACCESS_DENIED)
        request = pdu[rpc.DceRpc5Request].payload
        methods = {
            mqrr.R_OpenQueue_Request: self.open,
            mqrr.R_StartReceive_Request: self.start,
            mqrr.R_EndReceive_Request: self.end,
            mqrr.R_CloseQueue_Request: self.close,
            mqrr.R_CreateCursor_Request: self.create_cursor,
            mqrr.R_CloseCursor_Request: self.close_cursor,
        }
        with self.machine.changed:
            self.machine.calls.append(describe(request) | {"level": int(self.session.auth_level)})
            return methods[type(request)](request)

    def open(self, request: Any) -> Any:
        suffix = SUFFIXES.get(request.pQueueFormat.m_SuffixAndFlags, "")
        queue = self.machine.queues.get(direct_name(request).partition("\\")[2].lower() + suffix)
        if queue is None:
            raise rpcserver.DCERPC_Fault(QUEUE_NOT_FOUND)
        handle = Handle(queue, request.dwAccess == RECEIVE_ACCESS, request.dwShareMode != 0)
        if handle.receives and any(it.receives and (it.is_exclusive or handle.is_exclusive) for it in queue.handles):
            raise rpcserver.DCERPC_Fault(SHARING_VIOLATION)
        key = uuid.uuid4().bytes
        self.handles[key] = handle
        queue.handles.append(handle)
        return OpenAnswer(pphContext=rpc.NDRContextHandle(uuid=key), ndr64=False)

    def start(self, request: Any) -> Any:
        handle = self.find(request.phContext)
        after = handle.cursors[request.hCursor] if request.hCursor else 0
        message = self.machine.changed.wait_for(lambda: handle.queue.first_free(after), request.ulTimeout / 1000)
        if message is None:
            return StartAnswer(pdwNumberOfSections=0, ppPacketSections=None, status=IO_TIMEOUT, ndr64=False)
        if request.hCursor:
            handle.cursors[request.hCursor] = message.lookup_id
        if request.ulAction == ACTION_RECEIVE:
            handle.locks[request.dwRequestId] = message
        return StartAnswer(
            pdwArriveTime=message.arrived,
            pSequenceId=message.lookup_id,
            pdwNumberOfSections=1,
            ppPacketSections=[mqrr.SectionBuffer(SectionSizeAlloc=len(message.packet), pSectionBuffer=message.packet)],
            ndr64=False,
        )

    def end(self, request: Any) -> Any:
        handle = self.find(request.phContext)
        message = handle.locks.pop(request.dwRequestId, None)
        if message is not None and request.dwAck == RR_ACK:
            handle.queue.messages.remove(message)
        self.machine.changed.notify_all()
        return mqrr.R_EndReceive_Response(status=INVALID_PARAMETER if message is None else 0, ndr64=False)

    def create_cursor(self, request: Any) -> Any:
        cursors = self.find(request.phContext).cursors
        cursor = max(cursors, default=10) + 1
        cursors[cursor] = 0
        return mqrr.R_CreateCursor_Response(phCursor=cursor, ndr64=False)

    def close_cursor(self, request: Any) -> Any:
        del self.find(request.phContext).cursors[request.hCursor]
        return mqrr.R_CloseCursor_Response(ndr64=False)

    def close(self, request: Any) -> Any:
        self.find(request.pphContext)
        self.release(request.pphContext.uuid)
        return mqrr.R_CloseQueue_Response(ndr64=False)

    def find(self, context: Any) -> Handle:
        if context.uuid not in self.handles:
            raise rpcserver.DCERPC_Fault(CONTEXT_MISMATCH)
        return self.handles[context.uuid]

    def release(self, key: bytes) -> None:
        handle = self.handles.pop(key)
        handle.queue.handles.remove(handle)
        self.machine.changed.notify_all()

    def run_down(self) -> None:
        with self.machine.changed:
            for key in list(self.handles):
                self.release(key)


def direct_name(request: Any) -> str:
    name: bytes = request.pQueueFormat.valueof("value")
    return name.decode()


def describe(request: Any) -> dict[str, Any]:
    """Returns the call's name, its numeric arguments under their names in the IDL, and the count of bytes left over."""
    call = {name: value for name, value in request.fields.items() if isinstance(value, int)}
    described = call | {"call": type(request).__name__.removesuffix("_Request"), "unread": len(request.payload)}
    if isinstance(request, mqrr.R_OpenQueue_Request):
        described["m_qft"] = request.pQueueFormat.m_qft
        described["m_SuffixAndFlags"] = request.pQueueFormat.m_SuffixAndFlags
        described["m_pDirectID"] = direct_name(request)
        described["pClientId"] = str(uuid.UUID(bytes_le=bytes(request.pClientId)))
    return described


def converse(connection: socket.socket, server: Any) -> None:
    """Gives Scapy one whole PDU at a time. Its own loop assumes that TCP does not split them."""
    try:
        with connection, connection.makefile("rb") as stream:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while len(header := stream.read(16)) == 16:
                server.recv(header + stream.read(int.from_bytes(header[8:10], "little") - 16))
                while (response := server.get_response()) is not None:
                    connection.sendall(bytes(response))
    except ConnectionError:
        pass  # A client may end its connection with a reset.
    finally:
        if isinstance(server, RemoteRead):
            server.run_down()


def listen(port: int, make_server: Callable[..., Any], **options: Any) -> None:
    listener = socket.create_server((LOOPBACK, port))
    options |= {"transport": rpc.DCERPC_Transport.NCACN_IP_TCP, "ndr64": False, "verb": False}

    def accept() -> None:
        while True:
            arguments = (listener.accept()[0], make_server(local_ip=LOOPBACK, port=port, **options))
            threading.Thread(target=converse, args=arguments, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()


def main() -> None:
    # Scapy prints to standard output.
    replies, sys.stdout = sys.stdout, sys.stderr
    mapper_port, rpc_port, *login = sys.argv[1:]
    machine, provider = Machine(), None
    if login:
        user, password = login
        provider = ntlm.NTLMSSP(IDENTITIES={user: ntlm.MD4le(password)})
    listen(int(mapper_port), rpcserver.DCERPC_Server, portmap={rpc.find_dcerpc_interface("RemoteRead"): int(rpc_port)})
    listen(int(rpc_port), RemoteRead, machine=machine, ssp=provider)
    for line in sys.stdin:
        print(json.dumps(machine.obey(json.loads(line))), file=replies, flush=True)


if __name__ == "__main__":
    main()
