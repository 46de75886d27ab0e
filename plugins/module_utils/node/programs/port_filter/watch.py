"""The port filter's service: it holds the latch, and restores lost rules."""

import ctypes
import select
import socket
import time
from typing import NoReturn

from . import rules, state

_NETLINK_NETFILTER = 12
_NFTABLES_EVENTS = 1 << 6  # NFNLGRP_NFTABLES
_LINK_EVENTS = 1  # RTMGRP_LINK
_PAUSE_S = 0.5
_LONGEST_WAIT_S = 3600


def _own_latch() -> bool:
    """Load the latch as a table of this process; return False if Linux or nft is too old for that.

    The table lives as long as the library's socket, which stays open until the process ends.
    """
    library = ctypes.CDLL("libnftables.so.1")
    library.nft_ctx_new.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.nft_ctx_new(0))
    commands = rules.latch_table(is_owned=True).encode()
    return bool(library.nft_run_cmd_from_buffer(context, commands) == 0)


def has_latch() -> bool:
    """Return whether the kernel has the latch."""
    return f"bridge {rules.LATCH_TABLE}\n" in state.nft("list", "tables")


def run() -> NoReturn:
    """Load the rules, and check them after each change to any nftables table or network device."""
    listeners = [
        _listen(_NETLINK_NETFILTER, _NFTABLES_EVENTS),
        _listen(socket.NETLINK_ROUTE, _LINK_EVENTS),
    ]
    with state.locked():
        state.load(state.read_records())
    if not _own_latch():
        print("this system cannot protect the latch from a flush", flush=True)
    while True:
        # Listing all rules takes long, so the drivers wait only for a second look.
        seems_loaded = state.is_loaded()
        with state.locked():
            if not seems_loaded and not state.is_loaded():
                _restore()
            records = state.read_records()
            ports = list(state.ports(records).values())
            state.expose_link_local_frames(records, ports)
            state.expire(records, ports)
        if not has_latch():
            state.nft("--file", "-", commands=rules.latch_table(is_owned=False))
        time.sleep(_PAUSE_S)
        for listener in select.select(listeners, [], [], _LONGEST_WAIT_S)[0]:
            _discard_events(listener)


def _restore() -> None:
    print("the rules of the VMs' ports were lost; loading them again", flush=True)
    state.load(state.read_records())
    state.note_loss()


def _listen(protocol: int, groups: int) -> socket.socket:
    listener = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)
    listener.bind((0, groups))
    return listener


def _discard_events(listener: socket.socket) -> None:
    while True:
        try:
            listener.recv(1, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return
        except OSError:
            continue  # The queue has overflowed.
