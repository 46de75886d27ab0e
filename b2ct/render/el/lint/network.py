"""Network lint rules: each fragment names only NICs of its node, and some NIC is activated."""

from __future__ import annotations

import re

from b2ct.render.el.parse import ParsedKickstart
from b2ct.render.fragments import Findings, FragmentSet, NumberedLine

_DEVICE_OPTION = re.compile(r"--device[= ](\S+)")
_MEMBERS_OPTION = re.compile(r"--(?:bond|bridge|team)slaves[= ](\S+)")
_NIC_PLACEHOLDER = re.compile(r"@\{nic:([^}]*)\}")


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield a finding for each unknown NIC in ``network`` lines, and if none has --activate."""
    for fragment_set in parsed.sets:
        if fragment_set.nics is not None:
            yield from _check_nic_names(fragment_set, _network_lines(fragment_set))
    for command in parsed.commands:
        if command.name == "network" and "--activate" in command.tokens:
            return
    fragment_lines = [line for fragment_set in parsed.sets for line in _network_lines(fragment_set)]
    if not any("--activate" in line.text for line in fragment_lines):
        yield (
            0,
            "no network line has --activate: a netinstall finds no packages",
            "add --activate to the network line of the installation",
        )


def _network_lines(fragment_set: FragmentSet) -> tuple[NumberedLine, ...]:
    return fragment_set.fragments.get("network.ks", ())


def _check_nic_names(fragment_set: FragmentSet, lines: tuple[NumberedLine, ...]) -> Findings:
    """Yield a finding for each device in a node's ``network`` lines that does not exist.

    A device must be a ``@{nic:NAME}`` placeholder for one of the node's NICs, or a bond, bridge or
    team that these lines define.
    """
    node_nics = fragment_set.nics or frozenset()
    virtual_devices: set[str] = set()
    for line in lines:
        device = _DEVICE_OPTION.search(line.text)
        members = _MEMBERS_OPTION.search(line.text)
        if members and device:
            virtual_devices.add(device[1])
        device_names = [device[1]] if device else []
        device_names += members[1].split(",") if members else []
        for name in device_names:
            placeholder = _NIC_PLACEHOLDER.fullmatch(name)
            if placeholder:
                nic_name = placeholder[1]
                is_known = nic_name in node_nics
            else:
                nic_name = name
                is_known = name in virtual_devices
            if not is_known:
                nic_list = f" ({', '.join(sorted(node_nics))})" if node_nics else ""
                yield (
                    line.number,
                    f"{nic_name} is not a NIC of this node in site.yml{nic_list}",
                    "name it below nics: or macs:, or correct attach: and bonds:",
                )
