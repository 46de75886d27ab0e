"""Serves each connection in a thread that waits already: to start one takes as long as a call."""

import errno
import socket
import socketserver
import threading
import time

#: So many threads stay when there is nothing to do.
_SPARE = 4


class Workers(socketserver.TCPServer):
    """Takes connections at a socket that listens already, until that is shut down."""

    def __init__(
        self, listening: socket.socket, handler: "type[socketserver.BaseRequestHandler]"
    ) -> None:
        socketserver.BaseServer.__init__(self, listening.getsockname(), handler)
        listening.setblocking(True)
        self.socket = listening
        self._waiting = 0
        self._lock = threading.Lock()

    def start(self) -> None:
        """Add a thread that waits for a connection."""
        threading.Thread(target=self._work, daemon=True).start()

    def _work(self) -> None:
        while self._waiting < _SPARE:
            with self._lock:
                self._waiting += 1
            accepted = self._accept()
            with self._lock:
                self._waiting -= 1
                was_last = self._waiting == 0
            if accepted is None:
                return
            try:
                if was_last:
                    self.start()
                self.finish_request(*accepted)
            except Exception:  # no call, and no lack of threads, may end the last worker
                self.handle_error(*accepted)
            finally:
                self.shutdown_request(accepted[0])

    def _accept(self) -> "tuple[socket.socket, tuple[str, int]] | None":
        while True:
            try:
                return self.socket.accept()
            except OSError as error:
                if error.errno in (errno.EINVAL, errno.EBADF):
                    return None
                time.sleep(0.1)  # such as too many open files
