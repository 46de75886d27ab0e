"""Keep the numbers that a first deployment has derived from positions in a list."""

import re
from itertools import chain, count
from typing import Any

from . import state


def keep_numbers(wanted: "dict[str, int]", deployed: "dict[str, int]") -> "dict[str, int]":
    """Return the deployed number of each wanted name. A new name gets one that is free."""
    numbers = dict(deployed)
    for name, number in wanted.items():
        if name not in numbers:
            candidates = chain([number], sorted(wanted.values()), count(number))
            numbers[name] = next(free for free in candidates if free not in numbers.values())
    return {name: numbers[name] for name in wanted}


def cluster_ids(members: "dict[str, Any]") -> "dict[str, int]":
    """Return the deployed Corosync IDs of the members that keep their first address."""
    return {
        name: number
        for name, (number, addresses) in state.corosync_members().items()
        if name in members and members[name]["addresses"][:1] == addresses[:1]
    }


def pair_volumes(volumes: "list[dict[str, str]]") -> "list[dict[str, str]]":
    """Return the volumes of an HA pair with their deployed devices, in the deployed order."""
    wanted = {}
    for volume in volumes:
        match = re.fullmatch(r"/dev/drbd(\d+)", volume["device"])
        if not match:
            return volumes
        wanted[volume["resource"]] = int(match.group(1))
    minors = keep_numbers(wanted, state.drbd_minors())
    if minors == wanted:
        return volumes

    def mount_order(volume: "dict[str, str]") -> "tuple[int, int]":
        path = volume["mount"] + "/"
        parents = [other for other in volumes if path.startswith(other["mount"] + "/")]
        return max(minors[parent["resource"]] for parent in parents), len(parents)

    return [
        dict(volume, device=f"/dev/drbd{minors[volume['resource']]}")
        for volume in sorted(volumes, key=mount_order)
    ]
