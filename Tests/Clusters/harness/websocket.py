"""The client's end of a WebSocket whose messages are JSON. With an ssl.SSLContext it uses TLS."""
import json
import socket

from .expectations import Failure, expect_in


class Closed(Failure):
    """The agent has closed the WebSocket; `code` is None if it only hung up."""

    def __init__(self, code, reason):
        super().__init__(f"the WebSocket was closed: {code} {reason}")
        self.code, self.reason = code, reason


class WebSocket:
    def __init__(self, address, path, headers=None, context=None):
        # The example of RFC 6455.
        key, acceptance = "dGhlIHNhbXBsZSBub25jZQ==", b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
        own = {"Host": address, "Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": 13}
        lines = [f"{name}: {value}\r\n" for name, value in (own | {"Sec-WebSocket-Key": key} | (headers or {})).items()]
        self.connection = socket.create_connection((address, 4646), timeout=20)
        if context:
            self.connection = context.wrap_socket(self.connection, server_hostname=address)
        self.connection.sendall(f"GET {path} HTTP/1.1\r\n{''.join(lines)}\r\n".encode())
        self.file = self.connection.makefile("rb")
        expect_in(b"".join(iter(self.file.readline, b"\r\n")), b" 101 ", acceptance)

    def send(self, *messages):
        """Each must be shorter than 126 bytes."""
        texts = [json.dumps(message).encode() for message in messages]
        self.connection.sendall(b"".join(bytes([0x81, 0x80 | len(text), 0, 0, 0, 0]) + text for text in texts))

    def receive(self):
        """The next message. Raises Closed."""
        head = self.file.read(2)
        if not head:
            raise Closed(None, "")
        length = head[1] if head[1] < 126 else int.from_bytes(self.file.read(2 if head[1] == 126 else 8), "big")
        content = self.file.read(length)
        if head[0] == 0x88:
            raise Closed(int.from_bytes(content[:2], "big"), content[2:].decode())
        return json.loads(content)

    def close(self):
        self.file.close()
        self.connection.close()
