"""Runs Ladybug, an embedded database, as a process of its own. Requests and answers are JSON lines; an error is a string.

One connection is on standard input and output, and a second on the socket whose descriptor is the argument.
"""

import json
import socket
import sys
import threading
from typing import TextIO

import ladybug  # type: ignore[import-not-found]


def serve(database: ladybug.Database, requests: TextIO, answers: TextIO) -> None:
    connection = ladybug.Connection(database)
    for line in requests:
        try:
            answer = connection.execute(*json.loads(line)).get_all()
        except RuntimeError as error:
            answer = str(error)
        print(json.dumps(answer, default=int), file=answers, flush=True)


def main() -> None:
    database = ladybug.Database("social", buffer_pool_size=2 << 30, max_num_threads=1)
    second = socket.socket(fileno=int(sys.argv[1]))
    threading.Thread(target=serve, args=(database, second.makefile("r"), second.makefile("w")), daemon=True).start()
    serve(database, sys.stdin, sys.stdout)


if __name__ == "__main__":
    main()
