"""Report what `b2ct discover` has found and planned, as text and as JSON."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from b2ct.check.report import short_list
from b2ct.discover.compare import Comparison, Finding
from b2ct.discover.headers import is_kernel_nic_name
from b2ct.discover.lists import ServerList
from b2ct.discover.names import listed_roles
from b2ct.discover.plan import NodePlan
from b2ct.discover.record import ListedServer, ServerRecord
from b2ct.errors import Note
from b2ct.inventory import needed_secrets
from b2ct.model import Site
from b2ct.text.console import table


@dataclass(frozen=True)
class Discovery:
    """The servers, compared with ``old_site``, and their planned nodes. A USB key has no list."""

    old_site: Site
    server_list: ServerList | None
    comparison: Comparison
    plan: NodePlan

    def lines(self, notes: Sequence[Note]) -> Iterator[str]:
        """Yield how the list was interpreted, the table of servers, and the notes."""
        findings = self.comparison.findings
        if self.server_list:
            site_nics = _map_list_nics(findings, self.plan, self.old_site)
            yield from describe_columns(self.server_list, site_nics)
            yield ""
        header = ("no.", "server", "serial number", "NIC", "in site.yml")
        yield table(header, [_table_row(finding, self.plan, self.old_site) for finding in findings])
        if self.plan.dropped:
            yield f"Placeholders without a server are removed: {short_list(self.plan.dropped)}."
        yield from map(str, notes)
        serials = {finding.record.serial for finding in findings}
        for serial in sorted(self.comparison.shared & serials):
            yield f"Several servers have the serial number {serial}: no node gets or keeps it."

    def as_json(self, notes: Sequence[Note], *, written: bool) -> dict[str, Any]:
        """Return the servers, and how the list was interpreted."""
        findings = self.comparison.findings
        servers = [_finding_as_json(finding, self.plan) for finding in findings]
        report: dict[str, Any] = {"written": written, "servers": servers}
        if self.server_list:
            site_nics = _map_list_nics(findings, self.plan, self.old_site)
            report["list"] = _list_as_json(self.server_list, site_nics, notes)
        return report


def _map_list_nics(
    findings: Sequence[Finding], plan: NodePlan, site: Site
) -> Mapping[str, Sequence[str]]:
    """Map each NIC name in the server list to the site.yml NICs with the same MAC addresses.

    This covers the addresses that site.yml already has, and those that it is about to get for new
    servers (``plan.placements``) and replaced NICs (``finding.changed``).
    """
    mac_tables = [node.macs for node in site.nodes.values()]
    mac_tables += [placement.entries.get("macs", {}) for placement in plan.placements]
    for finding in findings:
        mac_tables.append({name: mac for name, (_, mac) in finding.changed.items() if mac})
    site_nic_by_mac: dict[str, str] = {}
    for macs in mac_tables:
        site_nic_by_mac |= {mac: name for name, mac in macs.items()}
    site_nics: dict[str, set[str]] = {}
    for finding in findings:
        for nic in finding.record.cards:
            if nic.mac in site_nic_by_mac:
                site_nics.setdefault(nic.name, set()).add(site_nic_by_mac[nic.mac])
    return {list_nic: sorted(names) for list_nic, names in site_nics.items()}


def describe_columns(
    server_list: ServerList, site_nics: Mapping[str, Sequence[str]] | None = None
) -> Iterator[str]:
    """Yield lines that show how each column was interpreted, and what was ignored.

    ``site_nics`` maps each NIC name in the server list to its names in site.yml. A column with
    ``nic`` set holds that NIC's MAC addresses. A list with one row per NIC instead has a column of
    NIC names. Without ``site_nics``, the NICs have no names in a site yet.
    """
    is_for_new_site = site_nics is None
    if site_nics is None:
        site_nics = {nic: [nic] for server in server_list.servers for nic in server.macs}
    used_columns = []
    ignored_columns = []
    for column in server_list.columns:
        if column.use == "ignore":
            ignored_columns.append(column.label + (f" ({column.why})" if column.why else ""))
        elif column.nic and column.nic not in site_nics:
            ignored_columns.append(f"{column.label} (not used by site.yml)")
        elif column.nic and is_for_new_site and not is_kernel_nic_name(column.nic):
            used_columns.append((column.label, "MAC address"))
        elif column.nic:
            used_columns.append(
                (column.label, f"MAC address of {', '.join(site_nics[column.nic])}")
            )
        elif column.use == "card":
            nic_mappings = (
                name if [name] == site_names else f"{name} as {', '.join(site_names)}"
                for name, site_names in site_nics.items()
            )
            used_columns.append((column.label, f"card: {', '.join(nic_mappings)}"))
        else:
            used_columns.append((column.label, column.use.value))
    yield f"{server_list.name}:"
    yield table(("column", "taken for"), used_columns)
    if ignored_columns:
        yield f"  columns left out: {', '.join(ignored_columns)}"
    for skip_reason in dict.fromkeys(server_list.left_out.values()):
        line_numbers = [
            str(line) for line, reason in server_list.left_out.items() if reason == skip_reason
        ]
        yield f"  lines left out: {', '.join(line_numbers)} ({skip_reason})"


def _list_as_json(
    server_list: ServerList, site_nics: Mapping[str, Sequence[str]], notes: Sequence[Note]
) -> Mapping[str, Any]:
    """Return how the server list was interpreted: its columns, skipped lines and notes."""
    columns = [
        {
            "number": column.index + 1,
            "header": column.header,
            "taken_for": column.use.value,
            "cards": site_nics.get(column.nic, []),
            "reason": column.why,
        }
        for column in server_list.columns
    ]
    return {
        "columns": columns,
        "lines_left_out": [
            {"line": line, "reason": reason} for line, reason in server_list.left_out.items()
        ],
        "notes": [{"line": note.line, "message": note.message} for note in notes],
    }


def _table_row(finding: Finding, plan: NodePlan, old_site: Site) -> tuple[str, ...]:
    """Return a server's table row: number, model, serial, one NIC, and state in site.yml."""
    record = finding.record
    if finding.node:
        macs = old_site.nodes[finding.node].macs
    else:
        macs = plan.placement_of(record).entries.get("macs", {})
    own_nics = [nic for mac in macs.values() for nic in record.cards if nic.mac == mac]
    nic = min(own_nics or record.cards, key=lambda nic: not nic.link, default=None)
    port = f" at {nic.switch} {nic.port}".rstrip() if nic and nic.switch else ""
    return (
        str(record.number),
        record.model or "-",
        record.serial or "-",
        f"{nic.name} {nic.mac}{port}" if nic else "-",
        "; ".join(_describe_known_node(finding))
        if finding.node
        else _describe_placement(record, plan, old_site),
    )


def _describe_known_node(finding: Finding) -> Iterator[str]:
    """Yield the node name of a known server, then a phrase for each changed MAC address."""
    yield f"known: {finding.node}"
    for nic, (old_mac, new_mac) in finding.changed.items():
        yield (
            f"{nic} was {old_mac}, is {new_mac}"
            if new_mac
            else f"{nic} {old_mac} is gone: correct site.yml"
        )


def _describe_placement(record: ServerRecord, plan: NodePlan, old_site: Site) -> str:
    """Return the table cell that says which node a newly discovered server will become.

    That is a new node, shown with its addresses, or a node in site.yml whose server is replaced or
    was not yet identified. ``placement.entries`` are the settings to write to site.yml.
    """
    placement = plan.placement_of(record)
    disk = placement.entries.get("disk", {})
    serials = [drive["serial"] for drive in disk.get("members", [disk]) if "serial" in drive]
    disk_details = f"; disk with serial: {', '.join(serials)}" if serials else ""
    disk_details += f"; erase: {placement.erase}" if placement.erase else ""
    if "addresses" not in placement.entries:
        old_node = old_site.nodes[placement.node]
        history = "replaced" if old_node.macs or old_node.serial else "which had no MAC address"
        return f"{placement.node}, {history}{disk_details}"
    addresses: list[str] = []
    for value in placement.entries["addresses"].values():
        if isinstance(value, dict):
            addresses += value.values()
        else:
            addresses.append(value)
    description = ", ".join([placement.node, *addresses])
    if placement.old_name or listed_roles(record):
        description += f" ({', '.join(placement.entries['roles'])})"
    if (
        len(old_site.hardware) > 1
        and isinstance(record, ListedServer)
        and "hardware" in placement.entries
    ):
        description += f"; hardware {placement.entries['hardware']}"
    if placement.old_name is None:
        return f"new: {description}{disk_details}"
    if placement.old_name == placement.node:
        return f"{description}{disk_details}"
    return f"{description}; replaces the placeholder {placement.old_name}{disk_details}"


def _finding_as_json(finding: Finding, plan: NodePlan) -> Mapping[str, Any]:
    """Return a server's record as JSON data, with its node and its state in site.yml.

    The state "changed" means a known node whose MAC addresses differ from those in site.yml.
    """
    record = finding.record
    if finding.changed:
        state = "changed"
    elif finding.node:
        state = "known"
    else:
        state = "new"
    return {
        **record.model_dump(mode="json", exclude={"node"}),
        "node": plan.node_name(finding),
        "state": state,
        "changed": {nic: {"old": old, "new": new} for nic, (old, new) in finding.changed.items()},
    }


def secrets_to_add(old_site: Site, new_site: Site) -> Iterator[str]:
    """Yield a line for each secret in vault.yml that needs entries for the new nodes."""
    old_keys: dict[str, set[str]] = {}
    for secret in needed_secrets(old_site):
        old_keys.setdefault(secret.name, set()).update(secret.keys)
    for secret in needed_secrets(new_site):
        new_keys = [f"{key}: …" for key in secret.keys if key not in old_keys.get(secret.name, ())]
        if new_keys:
            yield f"  add to vault.yml: {secret.name}: {{{', '.join(new_keys)}}}"
