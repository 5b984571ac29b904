"""A client that does what no driver would."""

import socket
import struct

from cluster import AUTH

PULL_ALL = b"\xb1\x3f\xa0"


def text(value):
    return struct.pack(">BI", 0xD2, len(value)) + value.encode()


def run(statement, parameter=b"\xc0"):
    return b"\xb3\x10" + text(statement) + b"\xa1\x81p" + parameter + b"\xa0"


class Wire(socket.socket):
    def __init__(self, port):
        super().__init__()
        self.settimeout(120)
        self.connect(("127.0.0.1", port))
        self.sendall(bytes.fromhex("6060b017 00000005") + bytes(12))
        assert self.recv(4) == bytes([0, 0, 0, 5])

    def log_on(self):
        self.say(b"\xb1\x01\xa3" + b"".join(map(text, ["scheme", "basic", "principal", AUTH[0], "credentials", AUTH[1]])))
        return self.expect("connection_id")

    def say(self, *messages):
        for message in messages:
            for part in [message[at:at + 65535] for at in range(0, len(message), 65535)] + [b""]:
                self.sendall(struct.pack(">H", len(part)) + part)
        return self

    def expect(self, words):
        told = b""
        while words.encode() not in told:
            more = self.recv(65536)
            assert more, f"{words!r} is not in {told!r}"
            told += more
        return self
