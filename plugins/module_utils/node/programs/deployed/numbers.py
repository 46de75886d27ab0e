"""Keep the numbers that a first deployment has derived from positions in a list."""

import re
from itertools import chain, count
from typing import Any

from . import state


def keep_numbers(desired: "dict[str, int]", deployed: "dict[str, int]") -> "dict[str, int]":
    """Return a number for each desired name, such as a DRBD minor, keeping deployed numbers.

    A new name gets its desired number if that is free, and otherwise another free one.
    """
    numbers = dict(deployed)
    for name, number in desired.items():
        if name not in numbers:
            candidates = chain([number], sorted(desired.values()), count(number))
            numbers[name] = next(
                candidate for candidate in candidates if candidate not in numbers.values()
            )
    return {name: numbers[name] for name in desired}


def cluster_ids(members: "dict[str, Any]") -> "dict[str, int]":
    """Return the deployed Corosync node IDs of the desired members, by name.

    A member whose first address changes is left out.
    """
    return {
        name: node_id
        for name, (node_id, addresses) in state.corosync_members().items()
        if name in members and members[name]["addresses"][:1] == addresses[:1]
    }


def pair_volumes(volumes: "list[dict[str, str]]") -> "list[dict[str, str]]":
    """Return the volumes of an HA pair with their deployed devices, in the deployed order.

    The desired DRBD minors follow from positions in a list, but a deployed volume must keep its
    minor. If any device is not /dev/drbdN, the list is returned unchanged.
    """
    desired_minors = {}
    for volume in volumes:
        match = re.fullmatch(r"/dev/drbd(\d+)", volume["device"])
        if not match:
            return volumes
        desired_minors[volume["resource"]] = int(match.group(1))
    minors = keep_numbers(desired_minors, state.drbd_minors())
    if minors == desired_minors:
        return volumes

    def mount_order(volume: "dict[str, str]") -> "tuple[int, int]":
        """Return a sort key: by DRBD minor, but after the volumes that it is mounted below."""
        path = volume["mount"] + "/"
        parents = [other for other in volumes if path.startswith(other["mount"] + "/")]
        return max(minors[parent["resource"]] for parent in parents), len(parents)

    return [
        dict(volume, device=f"/dev/drbd{minors[volume['resource']]}")
        for volume in sorted(volumes, key=mount_order)
    ]
