#!/usr/bin/python3
"""Mock of libvirt's daemons or of virsh, depending on the name that this file is run under.

Only socket discovery is imitated, following libvirt's page "Libvirt Daemons" and its
src/remote/remote_sockets.c: virsh uses virtqemud's socket if that file exists, and does not fall
back to libvirtd's if nothing listens there.
"""

import os
import select
import socket
import sys
from pathlib import Path

SOCKET_DIR = Path("/run/libvirt")


def daemon(arguments: list[str]) -> None:
    """Answer on the sockets that systemd passes; with --timeout, exit when idle."""
    timeout = float(arguments[1]) if arguments[:1] == ["--timeout"] else None
    sockets = [socket.socket(fileno=3 + index) for index in range(int(os.environ["LISTEN_FDS"]))]
    while ready := select.select(sockets, [], [], timeout)[0]:
        with ready[0].accept()[0] as client:
            client.sendall(b"Running hypervisor: QEMU (a stand-in of the tests)\n")


def virsh(arguments: list[str]) -> None:
    """Connect, and print the daemon's answer."""
    suffix = "-ro" if {"-r", "--readonly"} & set(arguments) else ""
    virtqemud_socket = SOCKET_DIR / f"virtqemud-sock{suffix}"
    path = virtqemud_socket if virtqemud_socket.exists() else SOCKET_DIR / f"libvirt-sock{suffix}"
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
