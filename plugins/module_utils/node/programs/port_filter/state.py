"""The port filter's records of this host's VMs, and their rules in the kernel."""

import contextlib
import fcntl
import json
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from xml.etree.ElementTree import Element, tostring

from ... import rounds
from ...atomic import replace_file
from ...commands import capture
from ...user_text import read_unpruned, text_of
from ...vm_ports import PORT_PREFIX, Port, ports_of
from . import rules

#: Like the VMs themselves, their records do not survive a boot.
FOLDER = Path("/run/b2ct-port-filter")
#: The role base writes these rules, which drop VLAN tags. Open ports need them.
GUEST_RULES = Path("/etc/b2ct/guests.nft")
#: Its text is the time at which the rules were last found lost.
LOSS_FILE = FOLDER / "lost"
_LOADED_FILE = FOLDER / "loaded.json"
_NFTABLES_FILE = Path("/etc/nftables.conf")
_EXPIRY_S = 24 * 3600
#: The bits of the multicast addresses of STP and LLDP.
_STP_AND_LLDP = "0x4001"


class NftError(Exception):
    """nft has refused a command."""


def nft(*arguments: str, commands: str = "") -> str:
    """Run nft, and return its output."""
    result = capture(["nft", *arguments], input=commands, stderr=subprocess.STDOUT)
    if result.returncode:
        raise NftError(result.stdout.strip())
    return result.stdout


def taps() -> "list[str]":
    """Return the names of the VMs' ports that exist now."""
    return sorted(name for _, name in socket.if_nameindex() if name.startswith(PORT_PREFIX))


@contextlib.contextmanager
def locked() -> "Iterator[None]":
    """Hold the lock of the records. The first holder notes the ports that are already in use."""
    FOLDER.mkdir(mode=0o700, exist_ok=True)
    with (FOLDER / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (FOLDER / "inherited").exists():
            is_first_start = f" {rules.TABLE}\n" not in nft("list", "tables")
            replace_file(FOLDER / "inherited", "\n".join(taps() if is_first_start else []), 0o600)
        yield


def read_records() -> "dict[str, Element]":
    """Return the network part of each VM, by VM ID."""
    records = {}
    for file in sorted(FOLDER.glob("*.xml")):
        records[file.stem] = read_unpruned(file.read_text(encoding="utf-8"))
    return records


def ports(records: "dict[str, Element]") -> "dict[str, Port]":
    """Return the ports of these VMs, by name."""
    ports_by_name: dict[str, Port] = {}  # novermin
    for vm in records.values():
        for port in ports_of(vm):
            ports_by_name.setdefault(port.name, port)
    return ports_by_name


def inherited(records: "dict[str, Element]") -> "list[str]":
    """Return the ports that are older than the filter's first start, and still lack a record."""
    names = set((FOLDER / "inherited").read_text(encoding="utf-8").split()).intersection(taps())
    return sorted(name for name in names if name.split("-")[1] not in records)


def load(records: "dict[str, Element]", *, is_partial: bool = False) -> None:
    """Load the rules of all ports in one transaction; if ``is_partial``, only the changed ones."""
    all_ports = list(ports(records).values())
    tables = rules.filter_tables(all_ports, inherited(records), rounds.settings_of("port-filter"))
    loaded = _loaded()
    if loaded and not set(loaded) <= _table_names():
        _restore_firewalls()
        note_loss()
        loaded = {}
    if is_partial and loaded:
        commands = [rules.change_table(name, loaded[name], tables[name]) for name in tables]
    else:
        commands = [f'include "{GUEST_RULES}"\n'] if GUEST_RULES.exists() else []
        commands += [rules.replace_table(name, chains) for name, chains in tables.items()]
    # If this process ends half-way, the next one must not rely on the file.
    replace_file(_LOADED_FILE, "{}", 0o600)
    try:
        nft("--file", "-", commands="".join(commands))
    except NftError:
        replace_file(_LOADED_FILE, json.dumps(loaded), 0o600)
        if not is_partial:
            raise
        load(records)  # Somebody has deleted a chain.
    replace_file(_LOADED_FILE, json.dumps(tables), 0o600)
    # A name that has lost its exemption does not get it back with a new device.
    replace_file(FOLDER / "inherited", "\n".join(inherited(records)), 0o600)
    expose_link_local_frames(records, all_ports)


def _loaded() -> "dict[str, dict[str, list[str]]]":
    """Return the rules that were loaded last, by table and chain."""
    return json.loads(_LOADED_FILE.read_text(encoding="utf-8")) if _LOADED_FILE.exists() else {}


def _table_names() -> "set[str]":
    return {line.partition(" ")[2] for line in nft("list", "tables").splitlines()}


def note_loss() -> None:
    """Record that the rules were found lost."""
    replace_file(LOSS_FILE, str(int(time.time())), 0o600)


def _restore_firewalls() -> None:
    """Reload the host's firewalls: what flushes the filter's rules usually flushes theirs, too."""
    units = ["firewalld.service", "b2ct-vm-gateway.service"]
    # Any other file than that of the role base may begin with another flush.
    if _NFTABLES_FILE.exists() and b"\ndelete table inet b2ct\n" in _NFTABLES_FILE.read_bytes():
        units.insert(0, "nftables.service")
    for unit in units:
        # Only an active unit can be reloaded, so a firewall that an admin has stopped stays so.
        command = ["timeout", "20", "systemctl", "reload", unit]
        subprocess.run(command, stderr=subprocess.DEVNULL, check=False)


def expose_link_local_frames(records: "dict[str, Element]", all_ports: "list[Port]") -> None:
    """Make the bridges show the filter a VM's frames for STP and LLDP.

    Otherwise they would learn the sender's MAC address from such a frame, without any check.
    """
    exempt = [port.name for port in all_ports if not port.has_mac_filter]
    exempt += inherited(records)
    for link in json.loads(subprocess.check_output(["ip", "-details", "-json", "link", "show"])):
        name = link["ifname"]
        mask = link.get("linkinfo", {}).get("info_slave_data", {}).get("group_fwd_mask")
        if (
            name.startswith(PORT_PREFIX)
            and name not in exempt
            and mask not in (None, _STP_AND_LLDP)
        ):
            setting = ["type", "bridge_slave", "group_fwd_mask", _STP_AND_LLDP]
            # The VM may have ended meanwhile.
            subprocess.run(["ip", "link", "set", "dev", name, *setting], check=False)


def store(vms: "list[Element]") -> None:
    """Apply and keep these VMs' records. If their rules are refused, nothing changes."""
    changed = {text_of(vm, "ID"): vm for vm in vms}
    load({**read_records(), **changed}, is_partial=True)
    for vm_id, vm in changed.items():
        _remove(FOLDER / f"{vm_id}.absent")
        replace_file(FOLDER / f"{vm_id}.xml", tostring(vm, encoding="unicode"), 0o600)


def forget(vm_id: str) -> None:
    """Remove a VM's record and rules."""
    _remove(FOLDER / f"{vm_id}.xml")
    _remove(FOLDER / f"{vm_id}.absent")
    load(read_records(), is_partial=True)


def expire(records: "dict[str, Element]", all_ports: "list[Port]") -> None:
    """Forget the VMs that have had no port for a day: not every failed action runs ``clean``.

    The wait covers a migration that copies disks, and a snapshot's revert, which restarts QEMU.
    """
    devices = {name for _, name in socket.if_nameindex()}
    present = {port.vm_id for port in all_ports if port.name in devices}
    for vm_id in records:
        marker = FOLDER / f"{vm_id}.absent"
        if vm_id in present:
            _remove(marker)
        elif not marker.exists():
            marker.touch()
        elif time.time() - marker.stat().st_mtime > _EXPIRY_S:
            forget(vm_id)


def _remove(file: Path) -> None:
    with contextlib.suppress(FileNotFoundError):
        file.unlink()


def is_loaded() -> bool:
    """Return whether the kernel still has as many rules as were loaded."""
    loaded = _loaded()
    needed = {"inet b2ct_guests", "bridge b2ct_guests"} if GUEST_RULES.exists() else set()
    if not loaded or not needed <= _table_names():
        return False
    for name, chains in loaded.items():
        try:
            listing = nft("list", "table", *name.split())
        except NftError:
            return False
        # Only rules are indented twice.
        if listing.count("\n\t\t") != sum(map(len, chains.values())):
            return False
    return True
