"""Find and remove what b2ct created on this node and site.yml no longer asks for.

The module ``b2ct.cloud.withdraw`` imports the files of this folder, and
:mod:`b2ct.leftovers.nodes` sends them. Both run them as root, with the Python that Ansible uses.
"""

from __future__ import annotations

import json
import sys
from typing import Any

from .accounts import former_accounts
from .former_services import former_services
from .node import Item, RefusedError
from .storage import former_storage


def find_leftovers(site: dict[str, Any]) -> list[Item]:
    """Return this node's leftovers, with those that still grant access first.

    :param site: the node's variables. Checks that depend on a missing variable are skipped.
    """
    leftovers = [*former_accounts(site), *former_services(site), *former_storage(site)]
    return sorted(leftovers, key=lambda item: not item.access)


def handle_request(request: dict[str, Any]) -> dict[str, Any]:
    """List this node's leftovers, and remove one of them if the request asks for it.

    ``request["site"]`` has the node's variables, and ``request["remove"]`` is ``[kind, name]``.
    Nothing is removed unless it still is a leftover. The response has ``leftovers`` as they were
    before the removal, or ``error``.
    """
    try:
        leftovers = find_leftovers(request["site"])
        for item in leftovers:
            if [item.kind, item.name] == request.get("remove"):
                if item.blocked:
                    return {"error": item.blocked}
                item.remove()
    except (RefusedError, OSError) as error:
        return {"error": str(error)}
    fields = [field for field in Item._fields if field != "remove"]
    return {"leftovers": [{field: getattr(item, field) for field in fields} for item in leftovers]}


def main() -> None:
    """Read a JSON request from the first argument, and print the JSON response."""
    request = json.loads(sys.argv[1])
    print(json.dumps(handle_request(request)))
