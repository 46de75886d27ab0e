"""Find and remove what b2ct made on this node, and site.yml no longer has.

The module ``b2ct.cloud.withdraw`` imports the files of this folder, and
:mod:`b2ct.leftovers.nodes` sends them. Both run them as root, with the Python that Ansible uses.
"""

from __future__ import annotations

import json
import sys
from typing import Any

from .accounts import former_accounts
from .node import Item, RefusedError
from .services import former_services
from .storage import former_storage


def find(site: dict[str, Any]) -> list[Item]:
    """Return the leftovers of this node, those that give access first.

    :param site: the node's variables. Nothing is said about what depends on one that is missing.
    """
    found = [*former_accounts(site), *former_services(site), *former_storage(site)]
    return sorted(found, key=lambda item: not item.access)


def answer(request: dict[str, Any]) -> dict[str, Any]:
    """Return the ``leftovers``, or ``remove`` the one of that kind and name, if it still is one."""
    try:
        found = find(request["site"])
        for item in found:
            if [item.kind, item.name] == request.get("remove"):
                if item.blocked:
                    return {"error": item.blocked}
                item.remove()
    except (RefusedError, OSError) as error:
        return {"error": str(error)}
    fields = [field for field in Item._fields if field != "remove"]
    return {"leftovers": [{field: getattr(item, field) for field in fields} for item in found]}


def main() -> None:
    """Print the answer to the request in the program's argument; both are JSON."""
    request = json.loads(sys.argv[1])
    print(json.dumps(answer(request)))
