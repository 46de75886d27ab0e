"""The filter ``b2ct.cloud.keep_turns``."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

DOCUMENTATION = r"""
name: keep_turns
short_description: Lets hosts keep their update windows, unless their peers have the same
version_added: "0.5.0"
description:
  - A host gets its deployed window, else that of its turn, else another that its peers leave free.
  - The hosts of a group share windows only if there are more hosts than windows.
positional: groups, deployed, windows
options:
  _input: {description: The hosts that may move., type: list, elements: str, required: true}
  groups: {description: As C(base_updates_groups)., type: list, elements: dict, required: true}
  deployed: {description: The deployed windows by host., type: dict, required: true}
  windows: {description: The window of each turn., type: list, elements: str, required: true}
author:
  - The b2ct maintainers
"""

EXAMPLES = r"""
- name: Give the host a the second window
  ansible.builtin.debug:
    msg: "{{ ['a'] | b2ct.cloud.keep_turns([{'a': 0, 'b': 1}], {'b': 'one'}, ['one', 'two']) }}"
"""

RETURN = r"""
_value: {description: The turns by host., type: dict}
"""


def keep_turns(
    hosts: list[str], groups: list[dict[str, int]], deployed: dict[str, str], windows: list[str]
) -> dict[str, int]:
    """Return the update window (an index into ``windows``) of each host and deployed peer.

    ``groups`` has the desired window of each host, per group of redundant peers. ``deployed`` has
    each host's current entry of ``windows``. A host keeps that window unless too many of its peers
    share it. It then gets its desired window, or else another one.
    """
    desired = {host: int(turn) for group in groups for host, turn in group.items() if host in hosts}
    turns = {host: windows.index(start) for host, start in deployed.items() if start in windows}

    def count_full_groups(host: str, turn: int) -> int:
        """Count the host's groups that already have their share of hosts in this window."""
        sharing = {peer for peer in turns if peer != host and turns[peer] == turn}
        own_groups = [set(group) for group in groups if host in group]
        return sum(len(group & sharing) >= len(group) / len(windows) for group in own_groups)

    # If two hosts share a window, the host that is assigned to it stays; the other moves first.
    for host in sorted(desired, key=lambda host: turns.get(host) == desired[host]):
        candidates = (turns.get(host, desired[host]), desired[host], *range(len(windows)))
        turns[host] = min(candidates, key=partial(count_full_groups, host))
    return turns


class FilterModule:
    """Registers the filter with Ansible."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Map the filter's name to its function."""
        return {"keep_turns": keep_turns}
