"""Write newly discovered servers and replaced NICs into the text of a site file."""

from __future__ import annotations

import re
from ipaddress import ip_network
from typing import Final

from b2ct.discover.bmc import BMC_COMMENT_PREFIX, addresses_in
from b2ct.discover.compare import Comparison
from b2ct.discover.placeholders import NODE_SECTION_KEYS, NODE_VALUE_KEYS
from b2ct.discover.plan import NodePlan
from b2ct.discover.record import ServerRecord
from b2ct.load.edit import TextEdit
from b2ct.model import Site

#: Recorded in the site file, because a later USB key may hold only one server of the chassis.
_SHARED_SERIAL_COMMENT: Final = (
    "# Several servers have this serial number, so b2ct discover gives it to no node: "
)


def shared_serials(text: str) -> set[str]:
    """Return the serial numbers that the site file's comments mark as shared by servers."""
    return set(re.findall(rf"^ *{re.escape(_SHARED_SERIAL_COMMENT)}(\S+)", text, re.MULTILINE))


def edited_site(text: str, site: Site, plan: NodePlan, comparison: Comparison) -> str:
    """Return the site file's text with the planned nodes and the MACs of replaced NICs.

    Each of ``plan.placements`` assigns a discovered server to a new or existing node. A serial
    number that several servers share (``comparison.shared``) is removed from the nodes that have or
    get MAC addresses. It is noted in a comment at the end, because a later run may see only one of
    them.
    """
    edit = TextEdit(text)
    placed_nodes = {placement.old_name for placement in plan.placements}
    for name, node in site.nodes.items():
        if node.serial in comparison.shared and (node.macs or name in placed_nodes):
            edit.remove_entry(("nodes", name, "serial"))
    for finding in comparison.findings:
        if new_macs := {nic: mac for nic, (_, mac) in finding.changed.items() if mac}:
            edit.set_value(("nodes", str(finding.node), "macs"), new_macs)
    if plan.hardware:
        edit.add_entries(("hardware",), plan.hardware)
    _edit_nodes(edit, plan)
    text = edit.result()
    newline = "\r\n" if "\r\n" in text else "\n"
    trailing_comments = [
        f"{_SHARED_SERIAL_COMMENT}{serial}"
        for serial in sorted(comparison.shared - shared_serials(text))
    ]
    # Note the BMCs of existing nodes too: a later run must not give their addresses to a node.
    subnets = [ip_network(subnet) for subnet in site.subnets]
    for placement in plan.placements:
        bmc_ips = addresses_in(placement.record.board)
        if placement.old_name and any(ip in subnet for ip in bmc_ips for subnet in subnets):
            trailing_comments.append(f"# {placement.node}: {_location_comment(placement.record)}")
    for comment in trailing_comments:
        if not text.endswith(newline):
            text += newline
        text += f"{comment}{newline}"
    return text


def _edit_nodes(edit: TextEdit, plan: NodePlan) -> None:
    """Add, change and remove the planned nodes, and rename the references to replaced ones."""
    comments = {
        placement.node: _location_comment(placement.record) for placement in plan.placements
    }
    new_nodes = {}
    new_names = {}
    for placement in plan.placements:
        if placement.old_name is None:
            new_nodes[placement.node] = placement.entries
            continue
        new_names[placement.old_name] = placement.node
        edit.set_value(("nodes", placement.old_name), placement.entries)
        for key in placement.removed_keys:
            edit.remove_entry(("nodes", placement.old_name, key))
    for name in plan.dropped:
        edit.remove_entry(("nodes", name))
    edit.add_entries(("nodes",), new_nodes, comments)
    new_names = {old: new for old, new in new_names.items() if old != new}
    edit.rename(new_names, values_of=NODE_VALUE_KEYS, keys_of=NODE_SECTION_KEYS)


def _location_comment(record: ServerRecord) -> str:
    """Return a comment that locates a server: its number, model, switch ports and BMC."""
    ports = [
        f"{nic.name} at {nic.switch} {nic.port}".rstrip() for nic in record.cards if nic.switch
    ]
    bmc = f"{BMC_COMMENT_PREFIX}{record.board}" if record.board else ""
    return ", ".join(filter(None, (f"server {record.number}", record.model, *ports, bmc)))
