"""A TCP server with waiting threads, because starting a thread takes as long as a call."""

import errno
import socket
import socketserver
import threading
import time

#: How many threads keep waiting when there is nothing to do.
_MAX_IDLE_THREADS = 4


class ThreadPoolServer(socketserver.TCPServer):
    """Accepts connections on an already listening socket, until that is shut down."""

    def __init__(
        self, listener: socket.socket, handler: "type[socketserver.BaseRequestHandler]"
    ) -> None:
        socketserver.BaseServer.__init__(self, listener.getsockname(), handler)
        listener.setblocking(True)
        self.socket = listener
        self._idle_threads = 0
        self._lock = threading.Lock()

    def start(self) -> None:
        """Add a thread that waits for a connection."""
        threading.Thread(target=self._serve_connections, daemon=True).start()

    def _serve_connections(self) -> None:
        """Accept and serve connections in this thread, until enough other threads are idle.

        The last idle thread starts another one before it serves, so that one is always waiting.
        """
        while self._idle_threads < _MAX_IDLE_THREADS:
            with self._lock:
                self._idle_threads += 1
            accepted = self._accept()
            with self._lock:
                self._idle_threads -= 1
                was_last_idle = self._idle_threads == 0
            if accepted is None:
                return
            try:
                if was_last_idle:
                    self.start()
                self.finish_request(*accepted)
            except Exception:  # neither a failed call nor a lack of threads may end the last worker
                self.handle_error(*accepted)
            finally:
                self.shutdown_request(accepted[0])

    def _accept(self) -> "tuple[socket.socket, tuple[str, int]] | None":
        """Return the next connection, or None once the listening socket is shut down."""
        while True:
            try:
                return self.socket.accept()
            except OSError as error:
                if error.errno in (errno.EINVAL, errno.EBADF):
                    return None
                time.sleep(0.1)  # such as too many open files
