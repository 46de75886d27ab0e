"""Write newly discovered servers and replaced NICs into the text of a site file."""

from __future__ import annotations

import re
from collections.abc import Mapping
from ipaddress import ip_network
from typing import Any, Final

from b2ct.discover.bmc import BMC_COMMENT_PREFIX, addresses_in
from b2ct.discover.compare import Comparison
from b2ct.discover.plan import NodePlan
from b2ct.discover.record import ServerRecord
from b2ct.documents.yaml_path import YamlPath
from b2ct.load.edit import add_entries, remove_entry, replace_value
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
    placed_nodes = {placement.node for placement in plan.placements}
    for name, node in site.nodes.items():
        if node.serial in comparison.shared and (node.macs or name in placed_nodes):
            text = remove_entry(text, ("nodes", name, "serial"))
    for finding in comparison.findings:
        new_macs = {
            nic: new_mac for nic, (_, new_mac) in finding.changed.items() if new_mac is not None
        }
        text = _set_values(text, ("nodes", str(finding.node), "macs"), new_macs)
    if plan.hardware:
        text = add_entries(text, ("hardware",), plan.hardware)
    new_nodes = {
        placement.node: placement.entries for placement in plan.placements if placement.is_new
    }
    comments = {
        placement.node: _location_comment(placement.record) for placement in plan.placements
    }
    if new_nodes:
        text = add_entries(text, ("nodes",), new_nodes, comments)
    for placement in plan.placements:
        if not placement.is_new:
            path = ("nodes", placement.node)
            scalar_entries = {
                key: value
                for key, value in placement.entries.items()
                if not isinstance(value, dict)
            }
            text = _set_values(text, path, scalar_entries)
            for key in sorted(placement.entries.keys() - scalar_entries.keys()):
                text = _set_values(text, (*path, key), placement.entries[key])
    newline = "\r\n" if "\r\n" in text else "\n"
    trailing_comments = [
        f"{_SHARED_SERIAL_COMMENT}{serial}"
        for serial in sorted(comparison.shared - shared_serials(text))
    ]
    # Note the BMCs of existing nodes too: a later run must not give their addresses to a node.
    subnets = [ip_network(subnet) for subnet in site.subnets]
    for placement in plan.placements:
        bmc_ips = addresses_in(placement.record.board)
        if not placement.is_new and any(ip in subnet for ip in bmc_ips for subnet in subnets):
            trailing_comments.append(f"# {placement.node}: {comments[placement.node]}")
    for comment in trailing_comments:
        if not text.endswith(newline):
            text += newline
        text += f"{comment}{newline}"
    return text


def _set_values(text: str, path: YamlPath, values: Mapping[str, Any]) -> str:
    """Return the YAML text with ``values`` replaced in or added to the section at ``path``."""
    missing = {}
    for key, value in values.items():
        edited_text = replace_value(text, (*path, key), value)
        if edited_text is None:
            missing[key] = value
        else:
            text = edited_text
    return add_entries(text, path, missing) if missing else text


def _location_comment(record: ServerRecord) -> str:
    """Return a comment that locates a server: its number, model, switch ports and BMC."""
    ports = [
        f"{nic.name} at {nic.switch} {nic.port}".rstrip() for nic in record.cards if nic.switch
    ]
    bmc = f"{BMC_COMMENT_PREFIX}{record.board}" if record.board else ""
    return ", ".join(filter(None, (f"server {record.number}", record.model, *ports, bmc)))
