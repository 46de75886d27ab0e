"""Send requests to a guest through its virtio-serial port, as lines of JSON, without a network."""

from __future__ import annotations

import json
import select
import socket
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from b2ct.errors import B2ctError
from b2ct.system.process import Deadline


def send_request(
    socket_path: Path, request: Mapping[str, Any], deadline: Deadline, *, activity: str
) -> None:
    """Send a request to a guest's agent, and wait until the guest has carried it out.

    The request carries a unique ``ticket``, so that replies to earlier requests are ignored.
    ``activity`` describes the request in error messages.

    :raises B2ctError: the guest did not answer in time, or reported an error.
    """
    ticket = f"{time.monotonic_ns():x}"
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.connect(str(socket_path))
            connection.sendall(json.dumps({**request, "ticket": ticket}).encode() + b"\n")
            partial_line = b""
            while not deadline.over:
                if not select.select([connection], [], [], 1)[0]:
                    continue
                chunk = connection.recv(65536)
                if not chunk:
                    raise B2ctError(f"{activity}: the VM ended", "see its console.log")
                *lines, partial_line = (partial_line + chunk).split(b"\n")
                for line in lines:
                    reply = json.loads(line)
                    if reply.get("ticket") == ticket:
                        if "error" in reply:
                            raise B2ctError(f"{activity}: {reply['error']}")
                        return
    except (OSError, ValueError) as error:
        raise B2ctError(f"{activity}: {error}", "see its console.log") from error
    raise B2ctError(f"{activity}: no answer in time", "see its console.log")
