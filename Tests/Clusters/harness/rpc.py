"""Nomad's RPC without yamux, and as much MessagePack as that needs."""
import socket
import struct

from .expectations import Failure


class RPCError(Failure):
    """A server has answered with an error."""


def pack(value):
    """Uses only the longest form of each kind."""
    if value is None or isinstance(value, bool):
        return {None: b"\xc0", False: b"\xc2", True: b"\xc3"}[value]
    if isinstance(value, int):
        return struct.pack(">Bq", 0xd3, value)
    if isinstance(value, str):
        return struct.pack(">BI", 0xdb, len(value.encode())) + value.encode()
    if isinstance(value, dict):
        return struct.pack(">BI", 0xdf, len(value)) + b"".join(pack(key) + pack(each) for key, each in value.items())
    return struct.pack(">BI", 0xdd, len(value)) + b"".join(map(pack, value))


NUMBERS = dict(zip(range(0xca, 0xd4), "fdBHIQbhiq"))
LENGTHS = {0xc4: "B", 0xc5: "H", 0xc6: "I", 0xd9: "B", 0xda: "H", 0xdb: "I", 0xdc: "H", 0xdd: "I", 0xde: "H", 0xdf: "I"}


def unpack(file):
    """Reads one value. Bytes become text."""
    def number(form):
        data = file.read(struct.calcsize(form))
        if len(data) < struct.calcsize(form):
            raise Failure("the server has hung up")
        return struct.unpack(">" + form, data)[0]

    kind = number("B")
    if kind < 0x80 or kind >= 0xe0:
        return kind if kind < 0x80 else kind - 256
    if kind in (0xc0, 0xc2, 0xc3):
        return None if kind == 0xc0 else kind == 0xc3
    if kind in NUMBERS:
        return number(NUMBERS[kind])
    length = kind & (15 if kind < 0xa0 else 31) if kind < 0xc0 else number(LENGTHS[kind])
    if kind < 0x90 or kind >= 0xde:
        return {unpack(file): unpack(file) for _ in range(length)}
    if kind < 0xa0 or kind >= 0xdc:
        return [unpack(file) for _ in range(length)]
    return file.read(length).decode(errors="replace")


def connect(address, context=None):
    """A connection to the RPC port; with an ssl.SSLContext, inside TLS."""
    connection = socket.create_connection((address, 4647), timeout=20)
    if context is None:
        return connection
    connection.sendall(b"\x04")
    return context.wrap_socket(connection)


def call(address, method, token="", context=None, **fields):
    """Returns the reply of the server at `address`, on a connection of its own, or raises RPCError."""
    with connect(address, context) as connection:
        body = {"Region": "global", "Namespace": "default", "AuthToken": token} | fields
        connection.sendall(b"\x01" + pack({"ServiceMethod": method, "Seq": 1}) + pack(body))
        file = connection.makefile("rb")
        if error := unpack(file).get("Error"):
            raise RPCError(f"{method}: {error}")
        return unpack(file)


def stream(address, method, token, **fields):
    """Returns the first piece that a streaming method sends."""
    with connect(address) as connection:
        connection.sendall(b"\x05" + pack({"Method": method}) + pack({"Region": "global", "AuthToken": token} | fields))
        file = connection.makefile("rb")
        if error := unpack(file).get("Error"):
            raise RPCError(f"{method}: {error}")
        return unpack(file)
