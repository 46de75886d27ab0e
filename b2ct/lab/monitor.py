"""Run commands of QEMU's monitor (QMP)."""

from __future__ import annotations

import json
import socket
from pathlib import Path
from typing import Any

from b2ct.errors import B2ctError


def qmp(socket_path: Path, command: str, **arguments: Any) -> Any:  # noqa: ANN401 - JSON
    """Run one QMP command and return its result.

    :raises B2ctError: QEMU does not answer, or refuses the command.
    """
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(60)
            connection.connect(str(socket_path))
            with connection.makefile("rwb") as stream:
                stream.readline()
                _execute(stream, "qmp_capabilities", {})
                return _execute(stream, command, arguments)
    except (OSError, ValueError) as error:
        raise B2ctError(
            f"the VM's monitor does not answer: {error}", "see: b2ct lab status"
        ) from error


def _execute(stream: Any, command: str, arguments: dict[str, Any]) -> Any:  # noqa: ANN401
    """Send a QMP command and return its result, skipping asynchronous events."""
    stream.write(json.dumps({"execute": command, "arguments": arguments}).encode() + b"\n")
    stream.flush()
    reply = json.loads(stream.readline())
    while "event" in reply:
        reply = json.loads(stream.readline())
    if "error" in reply:
        raise B2ctError(f"QEMU refuses {command}: {reply['error']['desc']}")
    return reply["return"]
