"""The gateway of a rehearsal: QEMU's user-mode network, behind a packet filter.

QEMU's network accepts every connection that it sees, even one between two virtual servers, and
connects to the same address from this host, where it may belong to a real server. So the filter
passes only packets that are sent to the gateway itself.

``python -m b2ct.lab.gateway [--ipv6=ADDRESS,…] OWN SERVERS OWN HOST QEMU…`` runs it: each pair of
Unix sockets is a cable, to the servers and to QEMU's network. The addresses are those for
:class:`b2ct.lab.translate.Translator`.
"""

from __future__ import annotations

import contextlib
import select
import socket
import subprocess
import sys
from pathlib import Path
from typing import Final

from b2ct.lab.translate import Frames, Translator
from b2ct.system.process import tied

#: The MAC address prefixes of QEMU's user-mode network, for IPv4 and for IPv6.
_GATEWAY_MAC_PREFIXES: Final = (b"\x52\x55", b"\x52\x56")
_MAX_FRAME_BYTES: Final = 1 << 17
_POLL_INTERVAL_S: Final = 1.0


def is_for_gateway(frame: bytes) -> bool:
    """Return whether an Ethernet frame is sent to the gateway, or is broadcast or multicast."""
    return bool(frame[0] & 1) or frame[:2] in _GATEWAY_MAC_PREFIXES


def _bind_socket(path: str) -> socket.socket:
    """Return a Unix datagram socket bound to a path."""
    Path(path).unlink(missing_ok=True)  # left behind by a killed gateway
    bound = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    bound.bind(path)
    return bound


def forwarded_frames(frame: bytes, translator: Translator | None, *, from_qemu: bool) -> Frames:
    """Yield (to_servers, frame) for each Ethernet frame to send in response to ``frame``.

    ``to_servers`` is true for the virtual servers, false for QEMU's user-mode network. Frames
    between two servers are dropped, because QEMU would connect to the real host with that address.
    ``translator`` is None unless IPv6 addresses must be translated.
    """
    if not from_qemu and not (frame and is_for_gateway(frame)):
        return
    if translator is None:
        yield from_qemu, frame
    else:
        yield from (translator.from_qemu if from_qemu else translator.from_servers)(frame)


def main(*argv: str) -> None:
    """Run the gateway's QEMU, and forward frames between it and the servers until it exits.

    ``argv`` is an optional ``--ipv6=ADDRESS,…``, four Unix socket paths, and QEMU's command. The
    first two paths are this program's and the servers' end of one virtual cable. The other two are
    this program's and QEMU's end of a second one.
    """
    option, _, addresses = argv[0].partition("=")
    translator = Translator(addresses.split(",")) if option == "--ipv6" else None
    inner_path, servers_path, outer_path, qemu_path, *qemu_argv = argv[1:] if translator else argv
    inner = _bind_socket(inner_path)
    outer = _bind_socket(outer_path)
    qemu_process = subprocess.Popen(tied(qemu_argv), stdin=subprocess.DEVNULL)
    while qemu_process.poll() is None:
        for readable in select.select([inner, outer], [], [], _POLL_INTERVAL_S)[0]:
            frame = readable.recv(_MAX_FRAME_BYTES)
            for to_servers, outgoing in forwarded_frames(
                frame, translator, from_qemu=readable is outer
            ):
                # Sending fails until QEMU has opened its end of the cable.
                with contextlib.suppress(OSError):
                    if to_servers:
                        inner.sendto(outgoing, servers_path)
                    else:
                        outer.sendto(outgoing, qemu_path)


if __name__ == "__main__":
    main(*sys.argv[1:])
