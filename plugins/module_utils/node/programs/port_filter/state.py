"""The port filter's records of this host's VMs, and their rules in the kernel."""

import contextlib
import fcntl
import json
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from xml.etree.ElementTree import Element, tostring

from ... import rounds
from ...atomic import replace_file
from ...user_text import read_unpruned, text_of
from ...vm_ports import PORT_PREFIX, Port, ports_of
from . import rules

#: Like the VMs themselves, their records do not survive a boot.
FOLDER = Path("/run/b2ct-port-filter")
#: The role base writes these rules, which drop VLAN tags. Open ports need them.
GUEST_RULES = Path("/etc/b2ct/guests.nft")
#: The bits of the multicast addresses of STP and LLDP.
_STP_AND_LLDP = "0x4001"


class NftError(Exception):
    """nft has refused a command."""


def nft(*arguments: str, commands: str = "") -> str:
    """Run nft, and return its output."""
    result = subprocess.run(
        ["nft", *arguments],
        input=commands.encode(),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        check=False,
    )
    if result.returncode:
        raise NftError(result.stdout.decode(errors="replace").strip())
    return result.stdout.decode()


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


def _tables(records: "dict[str, Element]") -> str:
    settings = rounds.settings_of("port-filter")
    return rules.filter_tables(list(ports(records).values()), inherited(records), settings)


def load(records: "dict[str, Element]") -> None:
    """Replace the rules of all ports in one transaction."""
    guest_rules = f'include "{GUEST_RULES}"\n' if GUEST_RULES.exists() else ""
    tables = _tables(records)
    nft("--file", "-", commands=guest_rules + tables)
    replace_file(FOLDER / "loaded.nft", tables, 0o600)
    # A name that has lost its exemption does not get it back with a new device.
    replace_file(FOLDER / "inherited", "\n".join(inherited(records)), 0o600)
    expose_link_local_frames(records)


def expose_link_local_frames(records: "dict[str, Element]") -> None:
    """Make the bridges show the filter a VM's frames for STP and LLDP.

    Otherwise they would learn the sender's MAC address from such a frame, without any check.
    """
    exempt = [port.name for port in ports(records).values() if not port.has_mac_filter]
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
    load({**read_records(), **changed})
    for vm_id, vm in changed.items():
        replace_file(FOLDER / f"{vm_id}.xml", tostring(vm, encoding="unicode"), 0o600)


def forget(vm_id: str) -> None:
    """Remove a VM's record and rules."""
    with contextlib.suppress(FileNotFoundError):
        (FOLDER / f"{vm_id}.xml").unlink()
    load(read_records())


def is_loaded() -> bool:
    """Return whether the kernel still has as many rules as were loaded."""
    try:
        expected = (FOLDER / "loaded.nft").read_text(encoding="utf-8")
        listing = nft("list", "table", "inet", rules.TABLE)
        listing += nft("list", "table", "bridge", rules.TABLE)
        if GUEST_RULES.exists():
            nft("list", "table", "inet", "b2ct_guests")
            nft("list", "table", "bridge", "b2ct_guests")
    except (FileNotFoundError, NftError):
        return False
    return _count_rules(listing) == _count_rules(expected)


def _count_rules(text: str) -> int:
    return sum(line.startswith(rules.RULE_INDENT) for line in text.splitlines())
