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


def ask(path: Path, request: Mapping[str, Any], deadline: Deadline, *, what: str) -> None:
    """Send a request and wait until the guest has done it.

    :param what: the action, for error messages.
    :raises B2ctError: the guest did not answer in time, or could not do it.
    """
    ticket = f"{time.monotonic_ns():x}"
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as link:
            link.connect(str(path))
            link.sendall(json.dumps({**request, "ticket": ticket}).encode() + b"\n")
            rest = b""
            while not deadline.over:
                if not select.select([link], [], [], 1)[0]:
                    continue
                chunk = link.recv(65536)
                if not chunk:
                    raise B2ctError(f"{what}: the VM ended", "see its console.log")
                *lines, rest = (rest + chunk).split(b"\n")
                for line in lines:
                    answer = json.loads(line)
                    if answer.get("ticket") == ticket:
                        if "error" in answer:
                            raise B2ctError(f"{what}: {answer['error']}")
                        return
    except (OSError, ValueError) as error:
        raise B2ctError(f"{what}: {error}", "see its console.log") from error
    raise B2ctError(f"{what}: no answer in time", "see its console.log")
