"""Send HTTP requests at a steady rate from a lab node: python3 load.py ADDRESS PORT RATE SECONDS

Each request uses a new connection. The output is the start time, then one line per request: its
start offset, its duration, and the server that answered or the error. A request fails if it is not
answered within TIMEOUT_S. The script needs only the standard library and little CPU time.
"""

from __future__ import annotations

import errno
import resource
import selectors
import socket
import sys
import time

TIMEOUT_S = 20.0


class Request:
    """A non-blocking HTTP request in progress."""

    def __init__(self, started_at: float, address: tuple[str, int]) -> None:
        self.started_at = started_at
        self.socket = socket.socket()
        self.socket.setblocking(False)
        self.sent = False
        self.text = b""
        self.socket.connect_ex(address)

    def go_on(self, http_request: bytes) -> str | None:
        """Send the request or read more of the response, whichever the socket is ready for.

        Return None while unfinished. Then return the body, which names the server that answered, or
        an error that starts with ``!``.
        """
        try:
            if not self.sent:
                error_code = self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                if error_code:
                    return f"!{errno.errorcode[error_code]}"
                self.socket.send(http_request)
                self.sent = True
                return None
            chunk = self.socket.recv(4096)
        except OSError as error:
            return f"!{errno.errorcode[error.errno or errno.EIO]}"
        self.text += chunk
        if chunk:
            return None
        head, _, body = self.text.partition(b"\r\n\r\n")
        if not head.startswith(b"HTTP/1.1 200 "):
            return f"!{head[:40]!r}".replace(" ", "_")
        return body.decode().strip()


def main() -> None:
    """Send requests at the given rate, catching up at once after any delay."""
    address, port, rate, seconds = sys.argv[1], *map(int, sys.argv[2:5])
    http_request = f"GET / HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n".encode()
    selector = selectors.DefaultSelector()
    pending: dict[int, Request] = {}
    lines: list[str] = []
    start = time.time()
    started_count = 0

    def finish(request: Request, outcome: str) -> None:
        selector.unregister(request.socket)
        del pending[request.socket.fileno()]
        request.socket.close()
        lines.append(
            f"{request.started_at - start:.3f} {time.time() - request.started_at:.3f} {outcome}"
        )

    # While a server is down, its connections pile up for TIMEOUT_S.
    max_open_files = int(2 * rate * TIMEOUT_S) + 100
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_open_files, max(max_open_files, 4096)))
    while started_count < rate * seconds or pending:
        now = time.time()
        while started_count < rate * seconds and start + started_count / rate <= now:
            request = Request(time.time(), (address, port))
            pending[request.socket.fileno()] = request
            selector.register(request.socket, selectors.EVENT_WRITE, request)
            started_count += 1
        next_start = start + started_count / rate if started_count < rate * seconds else now + 0.5
        for key, _ in selector.select(max(0.0, min(0.5, next_start - time.time()))):
            outcome = key.data.go_on(http_request)
            if outcome is not None:
                finish(key.data, outcome)
            elif key.events == selectors.EVENT_WRITE:
                selector.modify(key.data.socket, selectors.EVENT_READ, key.data)
        for request in [
            candidate for candidate in pending.values() if now - candidate.started_at > TIMEOUT_S
        ]:
            finish(request, "!silence")
    print(f"{start:.3f}")
    print("\n".join(lines))


if __name__ == "__main__":
    main()
