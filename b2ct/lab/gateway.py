"""The gateway of a rehearsal: QEMU's own network, with a filter before it.

QEMU's network accepts every connection that it sees, also those between two servers, and connects
to the same address from this machine. There, it can be that of a real server. So the filter passes
only packets that are sent to the gateway itself.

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

#: How the MAC addresses begin that QEMU's network has: with IPv4, and with IPv6.
_GATEWAY_MACS: Final = (b"\x52\x55", b"\x52\x56")
_LONGEST_FRAME: Final = 1 << 17
_LOOK_EVERY_S: Final = 1.0


def is_for_gateway(frame: bytes) -> bool:
    """Return whether an Ethernet frame is sent to the gateway, or to everybody."""
    return bool(frame[0] & 1) or frame[:2] in _GATEWAY_MACS


def _plug(own: str) -> socket.socket:
    Path(own).unlink(missing_ok=True)  # a killed gateway leaves it
    plugged = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    plugged.bind(own)
    return plugged


def passed(frame: bytes, translator: Translator | None, *, from_qemu: bool) -> Frames:
    """Yield the frames to send for one that has arrived."""
    if not from_qemu and not (frame and is_for_gateway(frame)):
        return
    if translator is None:
        yield from_qemu, frame
    else:
        yield from (translator.from_qemu if from_qemu else translator.from_servers)(frame)


def main(*words: str) -> None:
    """Run QEMU, and pass packets on until it ends."""
    option, _, addresses = words[0].partition("=")
    translator = Translator(addresses.split(",")) if option == "--ipv6" else None
    own_inner, servers, own_outer, host, *qemu = words[1:] if translator else words
    inner = _plug(own_inner)
    outer = _plug(own_outer)
    running = subprocess.Popen(tied(qemu), stdin=subprocess.DEVNULL)
    while running.poll() is None:
        for ready in select.select([inner, outer], [], [], _LOOK_EVERY_S)[0]:
            frame = ready.recv(_LONGEST_FRAME)
            for to_servers, sent in passed(frame, translator, from_qemu=ready is outer):
                # Before QEMU has opened its end, the cable leads nowhere.
                with contextlib.suppress(OSError):
                    if to_servers:
                        inner.sendto(sent, servers)
                    else:
                        outer.sendto(sent, host)


if __name__ == "__main__":
    main(*sys.argv[1:])
