"""Write a change of network files into the folder from which a transaction applies it."""

from __future__ import annotations

import contextlib
import datetime
import shutil
import stat
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from .change import NetworkFileChange
from .files import Activation, Device, plan_activation

STATE_DIR = Path("/var/lib/b2ct/network")
PENDING_DIR = STATE_DIR / "pending"


def stage(change: NetworkFileChange) -> str:
    """Prepare the change in the pending folder without applying it, and return its ID.

    The folder gets the ``old`` and ``new`` network files, and lists of the devices, addresses
    and routes for the ``apply`` and ``undo`` steps. The network role's script
    ``network-transaction`` carries these out.
    """
    change_id = datetime.datetime.now(tz=datetime.timezone.utc).strftime("%Y%m%dT%H%M%S%fZ")
    shutil.rmtree(PENDING_DIR, ignore_errors=True)
    STATE_DIR.mkdir(mode=0o700, parents=True, exist_ok=True)
    STATE_DIR.chmod(0o700)
    PENDING_DIR.mkdir(mode=0o700)
    _stage_files(change)
    _stage_devices(change)
    _stage_lines("backend", [change.backend])
    _stage_lines("id", [change_id])
    return change_id


def _stage_files(change: NetworkFileChange) -> None:
    """Stage the old and the new version of each file that changes."""
    paths = [*change.differing, *change.stale, *change.ifupdown_edits]
    for path in paths:
        _back_up(path, PENDING_DIR / "old")
    for path in change.differing:
        _write_into_tree(
            PENDING_DIR / "new", path, change.requested[path], int(change.modes[path], 8)
        )
    for path, (_before, after, _names) in change.ifupdown_edits.items():
        _write_into_tree(PENDING_DIR / "new", path, after, stat.S_IMODE(Path(path).stat().st_mode))
    _stage_lines("paths", paths)


def _stage_devices(change: NetworkFileChange) -> None:
    """Stage what the ``apply`` and ``undo`` steps do to devices, addresses and routes."""
    apply_actions = plan_activation(change.running_devices, change.after)
    undo_actions = plan_activation(change.after, change.running_devices)
    # VMs may be on a bridge that existed before b2ct took it over.
    adopted = {
        name for name in change.present_names if Path(f"/sys/class/net/{name}/bridge").exists()
    }
    undo_actions = replace(
        undo_actions,
        delete=tuple(sorted({*undo_actions.delete} - (adopted - {*apply_actions.delete}))),
    )
    _stage_addressing("apply", change.running_devices, change.after)
    _stage_addressing("undo", change.after, change.running_devices)
    _stage_lines(
        "addresses.own",
        sorted(_address_lines(change.running_devices) | _address_lines(change.after)),
    )
    _stage_activation("apply", apply_actions)
    _stage_activation("undo", undo_actions)
    _stage_lines("apply.ifdown", change.ifdown_devices)
    _stage_lines("undo.ifup", change.ifdown_devices)
    _stage_lines("method", ["restart" if change.restarts_service else "reload"])
    _stage_lines(
        "touched", sorted({*apply_actions.touched, *undo_actions.touched, *change.ifdown_devices})
    )


def _stage_activation(step: str, actions: Activation) -> None:
    """Stage the devices that the ``apply`` or ``undo`` step deletes, activates or releases."""
    _stage_lines(f"{step}.delete", list(actions.delete))
    _stage_lines(f"{step}.links", [f"{name} {uuid}".strip() for name, uuid in actions.links])
    _stage_lines(f"{step}.released", list(actions.released))


def _stage_addressing(step: str, before: Mapping[str, Device], after: Mapping[str, Device]) -> None:
    """Stage the addresses after the ``apply`` or ``undo`` step, and the routes it drops."""
    _stage_lines(f"{step}.addresses", sorted(_address_lines(after)))
    _stage_lines(f"{step}.former-routes", sorted(_route_lines(before) - _route_lines(after)))


def _address_lines(by_name: Mapping[str, Device]) -> set[str]:
    lines: set[str] = set()
    for name, device in by_name.items():
        lines.update(f"{name} {address}" for address in device.addresses)
    return lines


def _route_lines(by_name: Mapping[str, Device]) -> set[str]:
    lines: set[str] = set()
    for name, device in by_name.items():
        lines.update(" ".join((name, *route)) for route in device.routes)
    return lines


def _stage_lines(name: str, lines: list[str]) -> None:
    """Write lines to a file in the pending folder."""
    (PENDING_DIR / name).write_text("".join(f"{line}\n" for line in lines))


def _back_up(path: str, tree: Path) -> None:
    """Copy a file or symlink to the same path below ``tree``, if it exists."""
    destination = tree / path.lstrip("/")
    destination.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with contextlib.suppress(FileNotFoundError):
        shutil.copy2(path, destination, follow_symlinks=False)


def _write_into_tree(tree: Path, path: str, text: str, mode: int) -> None:
    """Write a file to the same path below ``tree``, creating its parent folders."""
    destination = tree / path.lstrip("/")
    destination.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    destination.write_text(text, encoding="utf-8", errors="surrogateescape")
    destination.chmod(mode)
