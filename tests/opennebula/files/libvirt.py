#!/usr/bin/python3
"""Stand-ins of libvirt's daemons and of virsh, by the name under which this file is called.

They know only how the two find each other, as libvirt's page "Libvirt Daemons" and its
src/remote/remote_sockets.c have it: virsh takes the socket of virtqemud if that file exists, and
does not try libvirtd's if nothing listens there.
"""

import os
import select
import socket
import sys
from pathlib import Path

FOLDER = Path("/run/libvirt")


def daemon(arguments: list[str]) -> None:
    """Answer on the sockets that systemd passes; with --timeout, end when nobody asks."""
    timeout = float(arguments[1]) if arguments[:1] == ["--timeout"] else None
    sockets = [socket.socket(fileno=3 + number) for number in range(int(os.environ["LISTEN_FDS"]))]
    while ready := select.select(sockets, [], [], timeout)[0]:
        with ready[0].accept()[0] as client:
            client.sendall(b"Running hypervisor: QEMU (a stand-in of the tests)\n")


def virsh(arguments: list[str]) -> None:
    """Connect, and print the daemon's answer."""
    suffix = "-ro" if {"-r", "--readonly"} & set(arguments) else ""
    modular = FOLDER / f"virtqemud-sock{suffix}"
    path = modular if modular.exists() else FOLDER / f"libvirt-sock{suffix}"
    with socket.socket(socket.AF_UNIX) as connection:
        try:
            connection.connect(str(path))
        except OSError as error:
            sys.exit(
                "error: failed to connect to the hypervisor\n"
                f"error: Failed to connect socket to '{path}': {error.strerror}"
            )
        print(connection.recv(4096).decode(), end="")


if __name__ == "__main__":
    (virsh if Path(sys.argv[0]).name == "virsh" else daemon)(sys.argv[1:])
