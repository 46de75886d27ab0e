"""What `b2ct new` says about the site that it has written, and about the next step."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping

from b2ct.inventory.secrets import FENCE_PASSWORDS
from b2ct.model import Erase, Site
from b2ct.model.marks import BARE_LETTER
from b2ct.new.answers import OPTIONS, Answers
from b2ct.new.servers import Preset
from b2ct.new.vault import CHAP
from b2ct.text.console import table

#: The settings that are shown if b2ct has chosen them.
_SHOWN_DEFAULTS = (
    "domain",
    "subnet",
    "gateway",
    "vip",
    "dns",
    "ntp",
    "timezone",
    "admin",
    "board_user",
)


def summary(answers: Answers, values: Mapping[str, str | None], preset: Preset) -> Iterator[str]:
    """Yield a table of the nodes, and the values that neither the admin nor the list gave."""
    rows = [
        (
            node.server.name,
            ", ".join(node.server.roles),
            str(node.addresses["service"]),
            node.hardware,
            "+".join(answers.plan.profiles[node.hardware].uplink.nics),
            node.server.serial,
            node.server.bmc,
        )
        for node in answers.plan.nodes
    ]
    yield table(("node", "roles", "address", "hardware", "NIC", "serial", "BMC"), rows)
    unused_addresses = [
        str(address)
        for node in answers.plan.nodes
        for address in (*node.server.addresses, *node.server.ipv6_addresses)
        if address not in node.addresses.values()
    ]
    if unused_addresses:
        yield f"  addresses left out, on no network of the site: {', '.join(unused_addresses)}"
    assumed = [
        f"{OPTIONS[key].option} {answers.texts[key].replace(' ', ',')}"
        for key in _SHOWN_DEFAULTS
        if key in answers.texts and values[key] is None and key not in preset.known
    ]
    if assumed:
        yield f"  assumed: {' '.join(assumed)}"


def notes(answers: Answers, values: Mapping[str, str | None], preset: Preset) -> Iterator[str]:
    """Yield notes on the disks, and on defaults that may not suit the site.

    ``values`` holds what the admin gave, with None where the default was used.
    """
    for server in preset.servers:
        if server.system and server.system.has_dhcp:
            yield f"{server.name} has {server.addresses[0]} from DHCP; reserve it there"
    if not any(server.system for server in preset.servers):
        yield from _disk_notes(answers, values)
    if answers.vip and values["boards"] is None and not preset.servers:
        yield (
            f"without --boards, the HA pair expects its BMCs at"
            f" {answers.texts['boards'].replace(' ', ' and ')}; see fence: in site.yml"
        )
    if answers.san and values["hypervisor_boards"] is None and not preset.servers:
        yield (
            "without --hypervisor-boards, the hypervisors' BMCs are expected at"
            f" {answers.san.bmc_pattern}; see fence: in site.yml"
        )
    if answers.san and answers.san.networks and values["san_cards"] is None:
        nics = ", ".join(network.nic for network in answers.san.networks)
        yield f"without --san-cards, the hypervisors use {nics} for iSCSI; see attach: in site.yml"


def _disk_notes(answers: Answers, values: Mapping[str, str | None]) -> Iterator[str]:
    """Yield notes on an ambiguous size such as 480G, on what may be erased, and on the rule."""
    if size_warning := BARE_LETTER.about(answers.disk.rpartition(" ")[2]):
        message, _hint = size_warning
        yield f"{message}; the rule at disk: in site.yml has that size"
    if answers.erase is Erase.BLANK:
        yield "the installer accepts only blank disks; for used ones, see erase: in site.yml"
    else:
        yield "the installer erases all data on the install disks; see erase: in site.yml"
    if values["disk"] is None:
        yield (
            "without --disk, each server must have exactly one fixed disk of 100GB or more,"
            " or the installer stops and erases nothing; see disk: in site.yml"
        )


def next_steps(
    site: Site, site_arg: str, preset: Preset, *, has_bmc_passwords: bool
) -> Iterator[str]:
    """Yield the next command, after whatever the admin must do first."""
    if (site.ha or site.san) and not has_bmc_passwords:
        yield f"First put the BMC passwords into {FENCE_PASSWORDS}: b2ct vault edit {site_arg}"
    if site.san and site.san.iscsi and site.san.iscsi.chap_user:
        yield f"Set {CHAP} on the array; to see it: b2ct vault view {site_arg}"
    if site.rocci.enabled:
        yield "b2ct up will first build rOCCI-server's package, which takes some minutes."
    if systems := [server.system for server in preset.servers if server.system]:
        sudo_option = " -K" if any(system.needs_sudo_password for system in systems) else ""
        yield f"Next: b2ct up {site_arg} --user {shlex.quote(systems[0].login)}{sudo_option}"
        return
    if not all(node.macs or node.serial for node in site.nodes.values()):
        yield (
            "The installer asks which node a server is, unless you first add MAC addresses or"
            f" serial numbers: b2ct discover servers.csv {site_arg}"
        )
    yield f"Next: b2ct usb create {site_arg}"
