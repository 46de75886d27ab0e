"""Write new servers and replaced network cards into the text of a site file."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Mapping
from ipaddress import ip_network
from pathlib import Path
from typing import Any, Final

from b2ct.discover.bmc import BMC_COMMENT_PREFIX, addresses_in
from b2ct.discover.compare import Comparison
from b2ct.discover.plan import NodePlan
from b2ct.discover.record import ServerRecord
from b2ct.documents.yaml_path import YamlPath
from b2ct.errors import B2ctError
from b2ct.load.edit import add_entries, remove_entry, replace_value
from b2ct.model import Site
from iso_builder.atomic import atomic_output

#: A later server of the same chassis may come alone on its key: the site file must remember.
_SHARED: Final = "# Several servers have this serial number, so b2ct discover gives it to no node: "


def shared_serials(text: str) -> set[str]:
    """Return the serial numbers that a site file has noted as those of several servers."""
    return set(re.findall(rf"^ *{re.escape(_SHARED)}(\S+)", text, re.MULTILINE))


def edited_site(text: str, site: Site, plan: NodePlan, compared: Comparison) -> str:
    """Return the text with the nodes of a plan, and with the MAC addresses of replaced cards."""
    placed = {one.node for one in plan.placements}
    for name, node in site.nodes.items():
        if node.serial in compared.shared and (node.macs or name in placed):
            text = remove_entry(text, ("nodes", name, "serial"))
    for finding in compared.findings:
        macs = {card: mac for card, (_, mac) in finding.changed.items() if mac is not None}
        text = _with_values(text, ("nodes", str(finding.node), "macs"), macs)
    if plan.hardware:
        text = add_entries(text, ("hardware",), plan.hardware)
    new = {one.node: one.entries for one in plan.placements if one.is_new}
    comments = {one.node: _comment(one.record) for one in plan.placements}
    if new:
        text = add_entries(text, ("nodes",), new, comments)
    for placement in plan.placements:
        if not placement.is_new:
            path = ("nodes", placement.node)
            plain = {k: v for k, v in placement.entries.items() if not isinstance(v, dict)}
            text = _with_values(text, path, plain)
            for key in sorted(placement.entries.keys() - plain.keys()):
                text = _with_values(text, (*path, key), placement.entries[key])
    newline = "\r\n" if "\r\n" in text else "\n"
    remarks = [f"{_SHARED}{serial}" for serial in sorted(compared.shared - shared_serials(text))]
    # Note the BMCs of existing nodes too: a later run must not give their addresses to a node.
    subnets = [ip_network(subnet) for subnet in site.subnets]
    for placement in plan.placements:
        bmc_ips = addresses_in(placement.record.board)
        if not placement.is_new and any(ip in subnet for ip in bmc_ips for subnet in subnets):
            remarks.append(f"# {placement.node}: {comments[placement.node]}")
    for remark in remarks:
        if not text.endswith(newline):
            text += newline
        text += f"{remark}{newline}"
    return text


def _with_values(text: str, path: YamlPath, values: Mapping[str, Any]) -> str:
    """Replace the values that a section has, and add the others."""
    missing = {}
    for key, value in values.items():
        changed = replace_value(text, (*path, key), value)
        if changed is None:
            missing[key] = value
        else:
            text = changed
    return add_entries(text, path, missing) if missing else text


def _comment(record: ServerRecord) -> str:
    """Return what helps to find the server in the machine room."""
    ports = [
        f"{card.name} at {card.switch} {card.port}".rstrip() for card in record.cards if card.switch
    ]
    board = f"{BMC_COMMENT_PREFIX}{record.board}" if record.board else ""
    return ", ".join(filter(None, (f"server {record.number}", record.model, *ports, board)))


def replace_file(file: Path, before: bytes, after: bytes) -> None:
    """Write the site file, unless somebody has changed it; its owner and mode stay."""
    held = file.stat()
    with atomic_output(file, mode=held.st_mode & 0o777) as part:
        part.write_bytes(after)
        # Reading a key needs sudo. Others can keep only a group that they are in.
        with contextlib.suppress(PermissionError):
            os.chown(part, held.st_uid if os.geteuid() == 0 else -1, held.st_gid)
        if file.read_bytes() != before:
            raise B2ctError(
                f"{file} has changed since b2ct read it, so nothing was written",
                "run the command again",
            )
