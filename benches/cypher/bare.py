"""Just enough Bolt 4.4 to time a look-up without the work of a driver."""

import socket
import struct

SUCCESS, RECORD = b"\xb1\x70", b"\xb1\x71"
PULL_ALL = b"\xb1\x3f\xa1\x81n\xff"


def text(words):
    data = words.encode()
    return (bytes([0x80 + len(data)]) if len(data) < 16 else bytes([0xD0, len(data)])) + data


class Bare:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.answers = self.socket.makefile("rb")
        self.socket.sendall(b"\x60\x60\xb0\x17\0\0\4\4" + bytes(12))
        if self.answers.read(4) != b"\0\0\4\4":
            raise SystemExit("the server does not speak Bolt 4.4")
        self.ask(b"\xb1\x01\xa2" + b"".join(map(text, ["user_agent", "bare/1", "scheme", "none"])))

    def ask(self, *messages):
        """The encoded rows of the answers."""
        self.socket.sendall(b"".join(struct.pack(">H", len(message)) + message + b"\0\0" for message in messages))
        rows, open_ = [], len(messages)
        while open_:
            answer = b""
            while size := struct.unpack(">H", self.answers.read(2))[0]:
                answer += self.answers.read(size)
            if answer.startswith(RECORD):
                rows.append(answer[2:])
            elif answer.startswith(SUCCESS):
                open_ -= 1
            elif answer:
                raise SystemExit(f"the server says {answer}")
        return rows

    def finds(self, statement, id, wanted):
        """Whether a statement with the parameter $id gives one row with this text."""
        run = b"\xb3\x10" + text(statement) + b"\xa1" + text("id") + struct.pack(">Bi", 0xCA, id) + b"\xa0"
        return self.ask(run, PULL_ALL) == [b"\x91" + text(wanted)]
